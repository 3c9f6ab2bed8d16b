//! Records requests, their workers and their outcomes.

use bytes::Bytes;
use zmesh_core::wire::services::RequestId;

use super::{ClientAt, Watch, name_of, unsent};
use crate::oracle::{Id, Kind, Outcome, Request};
use crate::sim::process::ProcessId;
use crate::sim::tags::Tag;

impl Watch {
    /// Records a request to a service with these settings.
    pub fn asks(&mut self, requester: ClientAt, service: &str, settings: Request) -> Tag {
        let tag = Tag::Request(self.history.requests.len() as Id);
        let sent = unsent(service, true);
        self.history.requests.push(Request { sent, ..settings });
        self.attempt(requester, tag);
        tag
    }

    /// Records the number that a node gives a request. Its errors name only that.
    pub fn numbers(&mut self, node: ProcessId, number: u64, tag: Tag) {
        self.asked.insert((node, number), tag);
    }

    /// Records a request that a worker gets. Returns its reply, or `None` if it was changed.
    pub fn serves(&mut self, worker: ClientAt, message: &[Bytes]) -> Option<Vec<u8>> {
        let [body, second] = message else { return None };
        let request = self.request_mut(Tag::of(body).filter(|_| second.is_empty())?)?;
        request.workers.push(name_of(worker));
        Some([&body[..], &name_of(worker).to_be_bytes()].concat())
    }

    /// Records a reply, with the id that its requester had given, if any.
    pub fn replied(&mut self, to: ClientAt, id: Option<&[u8]>, message: &[Bytes]) -> Option<()> {
        let [reply] = message else { return None };
        let (body, worker) = reply.split_last_chunk()?;
        let tag = Tag::of(body).filter(|_| id.is_none_or(|id| id == body))?;
        self.end_request(to, tag, Outcome::Reply(u64::from_be_bytes(*worker)))
    }

    /// Records an error. Its id is the one that the requester has given, or else that of the node.
    pub fn failed(&mut self, requester: ClientAt, id: &[u8], code: &[u8]) -> Option<()> {
        let tag = Tag::of(id).or_else(|| {
            let number = RequestId::parse(id)?.number.get();
            self.asked.get(&(requester.0, number)).copied()
        })?;
        let code = String::from_utf8(code.to_vec()).ok();
        let code = code.filter(|it| it != "bad_request")?;
        self.end_request(requester, tag, Outcome::Error(code))
    }

    /// Records the outcome of a request.
    pub fn end_request(&mut self, requester: ClientAt, tag: Tag, outcome: Outcome) -> Option<()> {
        let request = self.request_mut(tag)?;
        if request.sent.client != name_of(requester) {
            let text = format!("{requester:?} got {outcome:?} for {request:?}");
            self.report(Kind::WrongAnswer, text);
            return Some(());
        }
        request.outcomes.push(outcome);
        self.answered(requester, tag, false)
    }

    fn request_mut(&mut self, tag: Tag) -> Option<&mut Request> {
        let Tag::Request(id) = tag else { return None };
        self.history.requests.get_mut(id as usize)
    }
}
