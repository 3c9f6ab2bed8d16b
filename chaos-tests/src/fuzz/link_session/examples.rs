//! Example scripts, from which the fuzzer starts.

use zmesh_core::wire::Carried;

use crate::fuzz::link_message::recorded_steps;

/// Scripts in which peers connect, exchange subscriptions and records, and lose their links.
pub fn examples() -> Vec<Vec<u8>> {
    let subscribe = |client| [160, 0, client, 0, 160, 0, client, 1];
    let publish = |client| [190, client, 1, 0, 1, 30, 2, 0, 0];
    let members: &[u8] = &[
        210, 7, 0, 15, 0, 0, 0, 0, 3, 0, 0, 0, 1, 0, 3, 1, 0, 0, 2, 0, 3, 2,
    ];
    let interest: &[u8] = &[90, 0, 0, 1, 1, 0, 1, 90, 1, 0, 1, 1, 0, 0, 90, 2, 0, 1, 0];
    let records: &[u8] = &[90, 0, 3, 1, 0, 10, 1, 5, 3, 90, 1, 6, 1, 0, 0, 2];
    let sent: &[u8] = &[
        245, 0, 9, 245, 1, 9, 245, 2, 9, 130, 0, 0, 0, 130, 1, 3, 0, 130, 2, 3, 1,
    ];
    let reset: &[u8] = &[
        0, 2, 0, 0, 0, 0, 0, 5, 1, 0, 3, 1, 210, 5, 2, 13, 220, 230, 6, 220,
    ];
    let named: &[u8] = &[90, 0, 2, 2, 4, 5, 90, 0, 3, 0, 1, 17, 220, 230, 5];
    let wrong: &[u8] = &[90, 0, 3, 0, 0, 209, 9, 150, 0, 1, 6, 4, 0, 0, 0, 0, 7];
    let policy = |policy: u8, parts: &[&[u8]]| [&[policy], &parts.concat()[..]].concat();
    let whole = [members, interest, &subscribe(0), &publish(1), records, sent];
    let mut examples = vec![
        policy(0, &[&subscribe(0), &publish(1), &[234, 0, 0, 234, 0, 255]]),
        policy(0, &whole),
        policy(1, &[&whole.concat(), reset, &publish(1), sent]),
        policy(2, &[&whole.concat(), named, records, reset]),
        policy(
            3,
            &[
                &subscribe(1),
                &[publish(0); 9].concat(),
                &whole.concat(),
                &[234, 1, 0],
            ],
        ),
        policy(3, &[&whole.concat(), wrong, members, records]),
    ];

    for step in recorded_steps(|message| matches!(message, Carried::Mesh(_) | Carried::PubSub(_))) {
        examples.push(policy(
            0,
            &[members, &subscribe(0), &[150, 0, 1], &step, sent],
        ));
    }
    examples
}
