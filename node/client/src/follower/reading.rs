//! The background task of a follower, which reads page after page from any node.

use std::time::Duration;

use tokio::sync::mpsc;

use super::page::Page;
use crate::client::Lane;
use crate::repeat::TRANSIENT;
use crate::requests::{Answers, Question};
use crate::{Client, ErrorKind, Event, Result};

/// A node accepts 1000 reads per client. The remainder is reserved for followers that are starting
/// or have just ended.
pub(crate) const MAX_WAITING_READS: usize = 900;

/// A node answers each read within 10 s.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// Sends the pages after a cursor to `pages`, until the first permanent error.
pub(super) async fn run(
    mut client: Client,
    topic: Vec<u8>,
    mut cursor: String,
    pages: mpsc::Sender<Result<Page>>,
) {
    client.timeout = READ_TIMEOUT;
    client.retries = true;
    let mut is_stalled = false;
    while let Ok(room) = pages.reserve().await {
        let permit = client.session.reads.acquire().await;
        match read(&client, &topic, &cursor).await {
            Ok(page) => {
                is_stalled = false;
                if !page.is_empty() || page.end() != cursor {
                    page.end().clone_into(&mut cursor);
                    let is_gap = page.is_gap();
                    room.send(Ok(page));
                    drop(permit);
                    // A program may take long to handle a gap. If the next page were read now, the
                    // messages after it could be gone by then, causing another gap. So send an
                    // empty page, which blocks reading until the program asks for more.
                    if is_gap {
                        drop(pages.send(Ok(Page::empty(&cursor))).await);
                    }
                }
            }
            Err(error) if TRANSIENT.contains(&error.kind()) => {
                if !is_stalled {
                    is_stalled = true;
                    client.session.nodes.observer.emit(Event::Stalled(error));
                }
            }
            Err(error) => return room.send(Err(error)),
        }
    }
}

/// Reads one page, with retries until the client's timeout.
pub(super) async fn read(client: &Client, topic: &[u8], cursor: &str) -> Result<Page> {
    let link = client.session.lane(Lane::Reads);
    let question = Question::with_id("$zmesh.read", client.session.new_id(), (topic, cursor));
    let attempt = || async {
        match Answers::submit(question.clone(), link)?.next().await {
            Err(error) if error.unknown_command() == Some(b"$zmesh.read") => {
                link.lock().prefer_another_node();
                let text = "the node is too old for following: upgrade all nodes to 0.2.2 or later";
                Err(ErrorKind::Busy.because(text))
            }
            answer => answer.map(Page::of),
        }
    };
    client.repeat(link, &question, TRANSIENT, attempt).await
}
