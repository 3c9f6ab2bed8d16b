//! The commands and subscriptions of clients, which a script can change.

use crate::fuzz::script::Script;

/// `ID` stands for a new id, and `JOB` for the id of the last task or request that has arrived.
pub(super) const TEMPLATES: [&str; 32] = [
    "$zmesh.notices",
    "$zmesh.sync ID",
    "$zmesh.publish ID t message",
    "$zmesh.publish-keyed ID key v value",
    "$zmesh.get v",
    "$zmesh.get-topic v",
    "$zmesh.read ID v now",
    "$zmesh.subscribe t group",
    "$zmesh.subscribe t group 2 sticky",
    "$zmesh.unsubscribe t group",
    "$zmesh.push ID jobs task",
    "$zmesh.push-later ID jobs 700 task",
    "$zmesh.push-keyed ID key jobs 0 task",
    "$zmesh.push-tracked ID key jobs 700 task",
    "$zmesh.cancel ID jobs JOB",
    "$zmesh.resume jobs",
    "$zmesh.work jobs 2",
    "$zmesh.unwork jobs",
    "$zmesh.done JOB",
    "$zmesh.working JOB",
    "$zmesh.failed JOB reason",
    "$zmesh.retry JOB 700 reason",
    "$zmesh.reject JOB reason",
    "$zmesh.serve echo 2",
    "$zmesh.unserve echo",
    "$zmesh.request ID echo question",
    "$zmesh.request-all ID echo question",
    "$zmesh.request-within ID echo 700 question",
    "$zmesh.fail-request JOB reason",
    "JOB answer",
    "echo question",
    " echo question",
];

pub(super) const PREFIXES: [&str; 10] = [
    "",
    "t",
    "v",
    "$zmesh.",
    "$zmesh.ready",
    "$zmesh.current",
    "$zmesh.term",
    "$zmesh.client.name",
    "$zmesh.event.",
    "$zmesh.dropped",
];

/// Returns the frames of a command. One frame can be missing, added or changed.
pub(super) fn command(script: &mut Script, id: usize, job: &[u8]) -> Vec<Vec<u8>> {
    let words = script.pick(&TEMPLATES).split(' ');
    let mut frames: Vec<Vec<u8>> = words
        .map(|word| match word {
            "ID" => id.to_string().into(),
            "JOB" => job.into(),
            _ => word.into(),
        })
        .collect();

    let index = script.below(frames.len());
    match script.below(8) {
        1 => frames.truncate(index + 1),
        2 => frames.insert(index, text(script).into()),
        3 => frames[index] = text(script).into(),
        4 => frames[index] = script.number().to_string().into(),
        5 => _ = Script::new(text(script)).damage(&mut frames[index]),
        _ => {}
    }
    frames
}

/// Returns the prefix of a subscription, which can have any ending.
pub(super) fn prefix(script: &mut Script) -> Vec<u8> {
    [script.pick(&PREFIXES).as_bytes(), text(script)].concat()
}

fn text<'a>(script: &mut Script<'a>) -> &'a [u8] {
    let length = script.below(64);
    script.bytes(length)
}
