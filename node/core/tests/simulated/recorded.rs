//! Recorded link messages must stay readable. Each file is named after the version that added them.

use std::collections::BTreeMap;

use bytes::Bytes;
use zmesh_core::wire::{Carried, decode, decode_head, encode_carried};
use zmesh_zmtp::frames::{FrameLimits, Item, Span, item_at};

const RECORDED: &[&str] = &[
    include_str!("recorded/links-8.txt"),
    include_str!("recorded/links-9.txt"),
    include_str!("recorded/links-12-rules.txt"),
    include_str!("recorded/links-12-kept.txt"),
    include_str!("recorded/links-12-queues.txt"),
    include_str!("recorded/links-12-subscribers.txt"),
    include_str!("recorded/links-12-local-faults.txt"),
    include_str!("recorded/links-12-jobs-and-disks.txt"),
    include_str!("recorded/links-13-requests-and-polls.txt"),
    include_str!("recorded/links-13-dead-nodes.txt"),
    include_str!("recorded/links-13-tunnels.txt"),
    include_str!("recorded/links-13-jobs.txt"),
    include_str!("recorded/links-13-rules.txt"),
    include_str!("recorded/links-13-stamps.txt"),
    include_str!("recorded/links-13-disks.txt"),
    include_str!("recorded/links-13-absences.txt"),
    include_str!("recorded/links-13-edges.txt"),
    include_str!("recorded/links-13-pauses.txt"),
    include_str!("recorded/links-14-inquiries.txt"),
    include_str!("recorded/links-14-ages.txt"),
    include_str!("recorded/links-14-shortcuts.txt"),
    include_str!("recorded/links-14-copies.txt"),
    include_str!("recorded/links-14-barriers.txt"),
    include_str!("recorded/links-15-attestations.txt"),
    include_str!("recorded/links-15-values.txt"),
    include_str!("recorded/links-15-backlogs.txt"),
    include_str!("recorded/links-15-orders.txt"),
    include_str!("recorded/links-15-cursors.txt"),
    include_str!("recorded/links-15-starts.txt"),
    include_str!("recorded/links-15-due-tasks.txt"),
    include_str!("recorded/links-15-commands.txt"),
    include_str!("recorded/links-15-timeouts.txt"),
];

/// The kinds and variants that no supported version sends.
const RETIRED: [(u32, u32); 11] = [
    (2, 22),
    (4, 0),
    (4, 11),
    (4, 13),
    (5, 1),
    (5, 2),
    (5, 18),
    (5, 20),
    (5, 21),
    (5, 22),
    (5, 23),
];

const LIMITS: FrameLimits = FrameLimits {
    message_bytes: 1 << 20,
    frames: 2,
};

/// The recorded messages in hexadecimal, each with its meaning.
fn recorded() -> impl Iterator<Item = (Bytes, &'static str)> {
    let lines = RECORDED.iter().copied().flat_map(str::lines);
    let mut lines = lines.filter(|line| !line.starts_with('#'));
    std::iter::from_fn(move || Some((unhex(lines.next()?), lines.next()?)))
}

pub(crate) fn unhex(text: &str) -> Bytes {
    let digits = text.as_bytes().chunks(2);
    let byte = |it| u8::from_str_radix(std::str::from_utf8(it).unwrap(), 16).unwrap();
    digits.map(byte).collect()
}

fn whole(message: &Bytes) -> Span {
    match item_at(message, 0, LIMITS) {
        Ok(Item::Message(span)) if span.end as usize == message.len() => span,
        other => panic!("{message:?} is not one message: {other:?}"),
    }
}

fn written(carried: &Carried) -> Bytes {
    let mut bytes = Vec::new();
    encode_carried(carried, |part| bytes.extend_from_slice(&part));
    bytes.into()
}

#[test]
fn every_recorded_message_has_the_same_meaning_and_encoding() {
    for (message, meaning) in recorded() {
        let span = whole(&message);
        let read = match decode(&message, &span) {
            Ok(carried) => {
                assert_eq!(written(&carried), message, "{carried:?}");
                format!("{carried:?}")
            }
            // A link begins with these messages, so `decode` rejects them.
            Err(_) => format!("{:?}", decode_head(&message, &span).unwrap()),
        };
        assert_eq!(read, meaning);
    }
}

#[test]
fn no_wrong_byte_panics() {
    for (message, _) in recorded() {
        for at in 0..message.len() {
            let mut wrong = message.to_vec();
            wrong[at] ^= 0xff;
            if let Ok(Item::Message(span)) = item_at(&wrong, 0, LIMITS) {
                let _ = decode(&wrong.into(), &span);
            }
        }
    }
}

/// The variants of each kind have successive numbers, and the next number must be invalid.
#[test]
fn every_variant_is_recorded() {
    // The byte at this position after the header of a short frame.
    let number = |message: &Bytes, at: usize| {
        let digits = message[2 + 4 * at..].first_chunk().unwrap();
        u32::from_le_bytes(*digits)
    };
    let mut next: BTreeMap<u32, u32> = BTreeMap::new();
    for (message, _) in recorded() {
        let kind = number(&message, 0);
        // These kinds have no variants.
        if matches!(kind, 0 | 1 | 8) {
            continue;
        }
        let variant = number(&message, 1);
        let next = next.entry(kind).or_default();
        while RETIRED.contains(&(kind, *next)) {
            *next += 1;
        }
        assert!(variant <= *next, "{variant} of {kind} comes too early");
        *next = (*next).max(variant + 1);
    }
    assert_eq!(next.keys().copied().collect::<Vec<_>>(), [2, 3, 4, 5, 7]);
    for (kind, variant) in next {
        let mut head = vec![0, 8];
        head.extend([kind, variant].map(u32::to_le_bytes).concat());
        let head = Bytes::from(head);
        let error = decode(&head, &whole(&head)).unwrap_err();
        let error = format!("{error:?}");
        let unknown = format!("found: {variant}");
        assert!(
            error.contains("UnexpectedVariant") && error.contains(&unknown),
            "message {variant} of {kind} is not recorded: {error}"
        );
    }
}
