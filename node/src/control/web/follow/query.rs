//! The topics and cursors that a request for `/api/v1/follow` names.

use axum::http::{HeaderMap, Uri};
use zmesh_core::text;
use zmesh_core::wire::values::is_start_of;

use crate::control::web::{Failure, check_repeated_parameters, parameters};

/// Topics are limited because each event carries the cursors of all topics, and so does a single
/// header when a browser reconnects.
const MAX_TOPICS: usize = 32;

pub(super) const NOW: &str = "now";

/// Separates the cursors in the id of an event.
pub(super) const SEPARATOR: &str = ".";

pub(super) struct Query {
    /// Each topic with its cursor.
    pub(super) topics: Vec<(Vec<u8>, String)>,
    pub(super) wants_caught_up: bool,
}

impl Query {
    /// Reads the topics and their cursors. Fails if a cursor is damaged or belongs to another
    /// topic.
    pub(super) fn parse(uri: &Uri, headers: &HeaderMap) -> Result<Self, Failure> {
        let known = ["topic", "after", "caught-up", "lastEventId"];
        check_repeated_parameters(uri, &known, &["topic"])?;
        let wants_caught_up = match parameters(uri, "caught-up").next().as_deref() {
            None | Some(b"false") => false,
            Some(b"true") => true,
            Some(_) => return Err(Failure::bad_request("caught-up must be true or false")),
        };

        let names = parse_topics(uri)?;
        let cursors = parse_cursors(&last_id(uri, headers), names.len())?;
        let topics: Vec<_> = names.into_iter().zip(cursors).collect();
        if let Some((name, _)) = topics.iter().find(|(name, cursor)| !is_valid(name, cursor)) {
            return Err(Failure::bad_request(format!(
                "the cursor for {} is damaged, or belongs to another topic: use the id of an \
                 event with the same topics in the same order, `now`, or none for the oldest \
                 message",
                text::of(name)
            )));
        }
        Ok(Self {
            topics,
            wants_caught_up,
        })
    }
}

fn parse_topics(uri: &Uri) -> Result<Vec<Vec<u8>>, Failure> {
    let names = Vec::from_iter(parameters(uri, "topic"));
    let is_repeated = |at: &usize| names[..*at].contains(&names[*at]);
    let problem = if names.is_empty() {
        "name the topic with ?topic=".into()
    } else if names.len() > MAX_TOPICS {
        format!("a stream has at most {MAX_TOPICS} topics: open another one for the rest")
    } else if let Some(at) = (0..names.len()).find(is_repeated) {
        format!("name the topic {} only once", text::of(&names[at]))
    } else {
        return Ok(names);
    };
    Err(Failure::bad_request(problem))
}

/// The event id to resume from. `after` has the lowest priority, because a reconnecting browser
/// repeats its original query. Polyfills of `EventSource` send a parameter instead of the header.
fn last_id(uri: &Uri, headers: &HeaderMap) -> String {
    let header = headers
        .get("last-event-id")
        .map(|it| it.as_bytes().to_vec());
    let parameters = parameters(uri, "lastEventId").chain(parameters(uri, "after"));
    let mut given = header.into_iter().chain(parameters);
    text::of(&given.find(|it| !it.is_empty()).unwrap_or_default())
}

fn parse_cursors(id: &str, count: usize) -> Result<Vec<String>, Failure> {
    if ["", NOW].contains(&id) {
        return Ok(vec![id.into(); count]);
    }
    let cursors: Vec<_> = id.split(SEPARATOR).map(String::from).collect();
    if cursors.len() == count {
        Ok(cursors)
    } else {
        Err(Failure::bad_request(format!(
            "the id needs one cursor for each topic, with dots between them, but has {} for \
             {count}: add an empty one or `now` for a new topic, and remove that of a former one",
            cursors.len()
        )))
    }
}

/// A cursor is echoed in the response, so it must be strictly alphanumeric, without even
/// surrounding white space.
fn is_valid(topic: &[u8], cursor: &str) -> bool {
    cursor.bytes().all(|it| it.is_ascii_alphanumeric()) && is_start_of(topic, cursor.as_bytes())
}
