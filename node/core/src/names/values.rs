//! The topic under which a message is stored as a last value.

use zmesh_zmtp::frames::Span;

/// The topic under which a message is stored as a last value. It is the whole first frame, or the
/// part before the first space if the message has only one frame.
pub(crate) fn name_of<'a>(message: &Span, buffer: &'a [u8]) -> &'a [u8] {
    let topic = message.topic(buffer);
    match message.frames {
        1 => stem(topic),
        _ => topic,
    }
}

/// The part of `topic` before the first space, or all of it if it has no space.
pub fn stem(topic: &[u8]) -> &[u8] {
    let space = topic.iter().position(|byte| *byte == b' ');
    &topic[..space.unwrap_or(topic.len())]
}

/// Whether a message has nothing after its topic, and so deletes the topic's last value.
pub(crate) fn deletes(message: &Span, buffer: &[u8]) -> bool {
    if message.frames == 1 {
        let topic = message.topic(buffer);
        return topic.len() <= stem(topic).len() + 1;
    }
    // Check that all frames after the topic are empty: each then has only its header of two bytes.
    let rest = &buffer[message.topic_end as usize..message.end as usize];
    rest.len() == 2 * (message.frames as usize - 1)
}
