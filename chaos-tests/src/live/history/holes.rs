//! Decides which lost messages a fault permits to be lost.
//!
//! A fault between a publisher and a subscriber may lose the messages in flight, and those that are
//! published until all subscriptions are ready again. So each stream may have one gap. A connection
//! delivers messages in order, so messages in flight are always the last ones of a connection. If a
//! later message of the same connection arrived, a missing one is not permitted, however close to
//! the fault it was sent.

/// The period of a fault in which a stream may pause, in nanoseconds. It includes both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The earliest time at which a lost message may have been sent.
    pub from: u64,
    /// The beginning of the fault. Messages that arrived before it came over the old connection.
    pub began: u64,
    /// The latest time at which a lost message may have been sent.
    pub to: u64,
    /// Whether messages may be lost, and not only delayed.
    pub may_lose: bool,
}

/// For this long after the beginning of a fault, the nodes must count the dropped messages: those
/// in flight, and those that are sent until a silent node is reported dead. Without a link to that
/// node, later messages are not counted, because nobody knows its subscriptions. In nanoseconds.
const COUNTED: u64 = 3_500_000_000;

impl Span {
    /// Whether the nodes do not have to count a dropped message that was sent at this time.
    pub fn is_late(&self, sent: u64) -> bool {
        self.may_lose && self.meets(sent, sent) && sent > self.began.saturating_add(COUNTED)
    }

    /// Whether this period overlaps with another one.
    pub fn meets(&self, from: u64, to: u64) -> bool {
        to >= self.from && from <= self.to
    }
}

/// The numbers of the messages in a stream that were lost without permission. `sent` contains the
/// time of each message, and `came` returns its arrival. Each fault permits one gap, with messages
/// that were sent during the fault.
pub fn lost(sent: &[u64], came: impl Fn(usize) -> Option<u64>, faults: &[Span]) -> Vec<usize> {
    let mut missing: Vec<usize> = (0..sent.len())
        .filter(|number| came(*number).is_none())
        .collect();
    if missing.is_empty() {
        return missing;
    }
    let last_before = |time| {
        let mut numbers = (0..sent.len()).rev();
        numbers.find(|number| came(*number).is_some_and(|at| at < time))
    };
    let spans = faults.iter().filter(|it| it.may_lose);
    let mut unused: Vec<_> = spans.map(|it| (*it, last_before(it.began))).collect();
    unused.sort_by_key(|(span, _)| span.from);
    let mut lost = Vec::new();
    // Start with the last gap. If there is another gap shortly before the permitted one, the
    // earlier one counts as lost.
    while let Some(hole) = last_hole(&mut missing) {
        lost.extend(unexplained(&hole, sent, &mut unused));
    }
    lost.sort_unstable();
    lost
}

/// Removes the last group of successive numbers.
fn last_hole(missing: &mut Vec<usize>) -> Option<Vec<usize>> {
    let breaks = missing.windows(2).rposition(|two| two[0] + 1 < two[1]);
    let hole = missing.split_off(breaks.map_or(0, |before| before + 1));
    (!hole.is_empty()).then_some(hole)
}

/// The messages of a gap that the unused faults do not permit. `last_before` returns the last
/// message that arrived before a time. Faults that permit nothing remain unused.
fn unexplained(
    hole: &[usize],
    sent: &[u64],
    unused: &mut Vec<(Span, Option<usize>)>,
) -> Vec<usize> {
    let mut left = hole.to_vec();
    for index in (0..unused.len()).rev() {
        let (span, last_before) = unused[index];
        let before = left.len();
        left.retain(|number| {
            let overtaken = Some(*number) < last_before;
            overtaken || !span.meets(sent[*number], sent[*number])
        });
        if left.len() < before {
            unused.remove(index);
        }
    }
    left
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 20 messages are sent at 0, 10, 20 and so on. These are missing, and the others arrive
    /// immediately.
    fn lost_of(missing: &[usize], faults: &[(u64, u64)]) -> Vec<usize> {
        let faults = faults.iter().map(|&(from, to)| Span {
            from,
            began: from,
            to,
            may_lose: true,
        });
        lost_in(missing, &faults.collect::<Vec<_>>())
    }

    fn lost_in(missing: &[usize], faults: &[Span]) -> Vec<usize> {
        let sent: Vec<u64> = (0..20).map(|number| number * 10).collect();
        let came = |number: usize| (!missing.contains(&number)).then(|| sent[number] + 1);
        lost(&sent, came, faults)
    }

    const NOTHING: [usize; 0] = [];

    #[test]
    fn without_a_fault_all_missing_messages_are_lost() {
        assert_eq!(lost_of(&[3, 4, 9], &[]), [3, 4, 9]);
        assert_eq!(lost_of(&[], &[]), NOTHING);
    }

    #[test]
    fn a_fault_permits_a_gap_during_its_time() {
        assert_eq!(lost_of(&[5, 6, 7], &[(50, 70)]), NOTHING);
        assert_eq!(lost_of(&[4, 5, 6, 7, 8], &[(50, 70)]), [4, 8]);
        assert_eq!(lost_of(&[5, 6, 7], &[(80, 90)]), [5, 6, 7]);
    }

    #[test]
    fn a_gap_before_a_later_message_of_the_same_connection_is_lost() {
        assert_eq!(lost_of(&[5, 7, 8], &[(50, 90)]), [5]);
        assert_eq!(lost_of(&[4, 6, 8, 9], &[(0, 190)]), [4, 6]);
    }

    #[test]
    fn each_fault_permits_one_gap() {
        let faults = [(30, 60), (50, 120)];
        assert_eq!(lost_of(&[3, 4, 8, 9], &faults), NOTHING);
        assert_eq!(
            lost_of(&[5, 8, 9], &faults),
            NOTHING,
            "both could be the second's"
        );
        assert_eq!(lost_of(&[3, 5, 8, 9], &faults), [3]);
        assert_eq!(
            lost_of(&[3, 4, 5, 6, 7, 8, 9], &faults),
            NOTHING,
            "one hole of both"
        );
    }
    #[test]
    fn only_the_last_messages_of_a_connection_may_be_in_flight() {
        let fault = Span {
            from: 30,
            began: 80,
            to: 120,
            may_lose: true,
        };
        assert_eq!(lost_in(&[8, 9, 10], &[fault]), NOTHING, "7 came before it");
        assert_eq!(
            lost_in(&[5, 6], &[fault]),
            [5, 6],
            "7 came before it, on the same way"
        );
        assert_eq!(lost_in(&[6, 8, 9], &[fault]), [6]);
    }
    #[test]
    fn a_fault_that_only_delays_permits_no_gap() {
        let fault = Span {
            from: 50,
            began: 50,
            to: 70,
            may_lose: false,
        };
        assert_eq!(lost_in(&[5, 6], &[fault]), [5, 6]);
    }
    #[test]
    fn drops_long_after_the_beginning_of_a_fault_need_not_be_counted() {
        let fault = Span {
            from: 0,
            began: 10,
            to: u64::MAX,
            may_lose: true,
        };
        assert!(!fault.is_late(10 + COUNTED));
        assert!(fault.is_late(11 + COUNTED));
        let wait = Span {
            may_lose: false,
            ..fault
        };
        assert!(!wait.is_late(11 + COUNTED));
    }
}
