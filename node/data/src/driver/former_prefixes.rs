//! What an endpoint remembers of its subscriber's prefixes, for the program's next start.

use std::collections::BTreeSet;

use zmesh_core::names::groups::MOST_SHORT_STARTS;

/// How many prefixes an endpoint remembers.
const MAX_FORMER_PREFIXES: usize = 1000;

/// The prefixes that a restarted program may subscribe to again.
#[derive(Debug, Default)]
pub(crate) struct FormerPrefixes {
    /// `None` if the prefixes are unknown.
    known: Option<BTreeSet<Vec<u8>>>,
    /// How many runs of the program in a row have ended before renewing all prefixes.
    short_starts: usize,
}

impl FormerPrefixes {
    pub(crate) fn may_cover(&self, topic: &[u8]) -> bool {
        match &self.known {
            Some(prefixes) => prefixes.iter().any(|prefix| topic.starts_with(prefix)),
            None => true,
        }
    }

    /// The prefixes to remember after a run of the program that has ended with the subscriptions
    /// `active`. If the program still `is_starting`, no prefix is forgotten, unless the program
    /// keeps ending that early.
    pub(crate) fn after_run(self, active: BTreeSet<Vec<u8>>, is_starting: bool) -> Self {
        if active.is_empty() {
            return self;
        }

        let has_renewed_all = self.known.as_ref().is_some_and(|it| it.is_subset(&active));
        let short_starts = self.short_starts + 1;
        if has_renewed_all || !is_starting || short_starts == MOST_SHORT_STARTS {
            return Self::new(Some(active), 0);
        }
        Self::new(self.known.map(|it| &it | &active), short_starts)
    }

    fn new(known: Option<BTreeSet<Vec<u8>>>, short_starts: usize) -> Self {
        Self {
            known: known.filter(|it| it.len() <= MAX_FORMER_PREFIXES),
            short_starts,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(prefixes: &[&str]) -> BTreeSet<Vec<u8>> {
        prefixes.iter().map(|it| it.as_bytes().to_vec()).collect()
    }

    #[test]
    fn a_program_that_always_ends_early_gives_up_the_prefixes_that_it_omits() {
        let known = FormerPrefixes::default().after_run(set(&["a", "b"]), false);
        for mut former in [FormerPrefixes::default(), known] {
            for _ in 0..MOST_SHORT_STARTS {
                assert!(former.may_cover(b"b"));
                former = former.after_run(set(&["a"]), true);
            }
            assert!(former.may_cover(b"a") && !former.may_cover(b"b"));
        }
    }

    #[test]
    fn complete_runs_do_not_count_as_failed_starts() {
        let mut former = FormerPrefixes::default().after_run(set(&["a", "b"]), false);
        for _ in 0..MOST_SHORT_STARTS {
            former = former.after_run(set(&["a", "b"]), true);
            former = former.after_run(set(&["a"]), true);
            assert!(former.may_cover(b"b"));
        }
    }
}
