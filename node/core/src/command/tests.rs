//! Tests of the parser for clients' commands.

use super::*;
use zmesh_zmtp::frames::{Item, WIDEST, item_at, message};

fn parse(parts: &[&[u8]]) -> Result<Command, Wrong> {
    let bytes = message(parts);
    let Ok(Item::Message(span)) = item_at(&bytes, 0, WIDEST) else {
        panic!("a message")
    };
    Command::parse(&Parts::of(&Bytes::from(bytes), &span))
}

#[test]
fn a_published_message_has_an_id_a_topic_and_any_frames() {
    let publish = |topic, rest| Command::Publish {
        id: Bytes::from_static(b"7"),
        key: None,
        topic: Bytes::from_static(topic),
        rest: Bytes::from_static(rest),
    };
    let bare = parse(&[b"$zmesh.publish", b"7", b"A"]);
    assert_eq!(bare, Ok(publish(b"A", b"")));
    let more = parse(&[b"$zmesh.publish", b"7", b"", b"x", b""]);
    assert_eq!(more, Ok(publish(b"", b"\x01\x01x\x00\x00")));
}

#[test]
fn the_error_for_an_invalid_publish_has_its_id() {
    let long = [b'x'; 256];
    let wrong: [(&[&[u8]], &[u8]); 5] = [
        (&[PUBLISH], b""),
        (&[PUBLISH, b"", b"A"], b""),
        (&[PUBLISH, &long, b"A"], b""),
        (&[PUBLISH, b"7"], b"7"),
        (&[PUBLISH, b"7", b"$zmesh.x"], b"7"),
    ];
    for (frames, id) in wrong {
        assert_eq!(parse(frames).expect_err("wrong").id, id);
    }
}

#[test]
fn a_group_member_may_set_its_credit_and_sticky_topics() {
    let join = |credit, affinity| {
        let name = groups::name(b"desk", b"news.");
        Ok(Command::Join {
            name,
            credit,
            affinity,
            is_durable: Option::is_some(&credit),
        })
    };
    let frames: [&[u8]; 5] = [b"$zmesh.subscribe", b"news.", b"desk", b"10", b"sticky"];
    assert_eq!(parse(&frames[..3]), join(None, Affinity::None));
    assert_eq!(parse(&frames[..4]), join(Some(10), Affinity::None));
    assert_eq!(parse(&frames), join(Some(10), Affinity::Sticky));
    let serial = [&frames[..4], &[b"serial"]].concat();
    assert_eq!(parse(&serial), join(Some(10), Affinity::Serial));
    assert_eq!(without_serial(message(&serial).into()), message(&frames));
    for wrong in [
        &[frames[0], frames[1]][..],
        &[frames[0], frames[1], frames[2], b"0"],
        &[frames[0], frames[1], frames[2], b"10", b"other"],
        &[frames[0], frames[1], frames[2], b"10", b"sticky", b""],
        &[frames[0], frames[1], b"two words"],
        &[frames[0], b"$zmesh.event", frames[2]],
    ] {
        assert!(parse(wrong).is_err(), "{wrong:?}");
    }
}

#[test]
fn a_command_with_an_extra_frame_is_invalid() {
    let right: [&[&[u8]]; 9] = [
        &[b"$zmesh.working", b"7"],
        &[b"$zmesh.reject", b"7", b"no"],
        &[b"$zmesh.fail-request", b"7", b"no"],
        &[b"$zmesh.work", b"jobs", b"1"],
        &[b"$zmesh.unwork", b"jobs"],
        &[b"$zmesh.done", b"7"],
        &[b"$zmesh.failed", b"7", b"no"],
        &[b"$zmesh.serve", b"time", b"1"],
        &[b"$zmesh.unserve", b"time"],
    ];
    for frames in right {
        assert!(parse(frames).is_ok(), "{frames:?}");
        let more = [frames, &[b"more"]].concat();
        assert!(parse(&more).is_err(), "{more:?}");
    }
}
