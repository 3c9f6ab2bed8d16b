//! `zmesh sub --last`: prints the last values of topics.

use std::collections::BTreeSet;

use anyhow::Result;

use super::{NODE_TIMEOUT, SubArgs, prefixes, print};
use crate::exit::Outcome;
use crate::output::Output;
use crate::values::ValueReader;

/// Prints all last values, or as many as the user wants. The answer is negative if there are none.
pub(super) fn run(args: &SubArgs) -> Result<Outcome> {
    let timeout = args.timeout.unwrap_or(NODE_TIMEOUT);
    let reader = ValueReader::connect(&args.target, timeout)?;
    let mut output = Output::stdout();
    let mut count = 0;
    let limit = args.count.unwrap_or(u64::MAX);
    for prefix in disjoint(prefixes(args)) {
        let mut kept = reader.ask(prefix.as_bytes())?;
        while count < limit {
            let Some(frames) = reader.next(&mut kept)? else {
                break;
            };
            print(args, &mut output, &frames)?;
            count += 1;
        }
    }

    output.flush()?;
    Ok(match count {
        0 => Outcome::Negative,
        _ => Outcome::Done,
    })
}

/// The prefixes that do not begin with another one, so that no value comes twice.
fn disjoint(prefixes: BTreeSet<&str>) -> Vec<&str> {
    let mut prefixes: Vec<&str> = prefixes.into_iter().collect();
    prefixes.dedup_by(|later, earlier| later.starts_with(*earlier));
    prefixes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_value_is_requested_twice() {
        let prefixes = BTreeSet::from(["A.", "A.b", "A.b.c", "B", "AB"]);
        assert_eq!(disjoint(prefixes), ["A.", "AB", "B"]);
    }
}
