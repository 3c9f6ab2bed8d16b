//! Bugs planted between a node and its subscribers, which the checks of deliveries must find.

use zmesh_core::mesh::ClientId;

use super::{Planted, Stamp, Watch};
use crate::sim::process::ProcessId;

impl Watch {
    /// Checks a message that a subscriber receives.
    pub fn received(&mut self, process: ProcessId, client: ClientId, stamp: Stamp) {
        match self.planted {
            Some(Planted::Loss) if stamp.number % 16 == 3 => return,
            Some(Planted::Duplicate) if stamp.number % 16 == 3 => {
                self.check(process, client, stamp)
            }
            Some(Planted::Damage) if stamp.number % 16 == 3 => return self.damaged(process, b"?"),
            Some(Planted::Swap | Planted::SwapTopics | Planted::OwnOrder) => {
                let held = self.swap(process, client, stamp);
                if let Some(stamp) = held {
                    self.check(process, client, stamp);
                }
                return;
            }
            _ => {}
        }
        self.check(process, client, stamp);
    }

    /// Planted bug: holds some messages back until the next one was delivered.
    fn swap(&mut self, process: ProcessId, client: ClientId, stamp: Stamp) -> Option<Stamp> {
        let planted = self.planted;
        let reader = self.readers.get_mut(&(process, client))?;
        let is_chosen = match planted {
            // Two publishers rarely publish to one topic in a row, so every message is tried.
            Some(Planted::OwnOrder) => client.0.is_multiple_of(2),
            _ => stamp.number % 8 == 3,
        };
        if reader.swapped.is_none() && is_chosen {
            reader.swapped = Some(stamp);
            return None;
        }
        let fits = reader.swapped.is_some_and(|held| {
            let is_same_topic = held.topic == stamp.topic;
            let is_same_publisher = held.publisher == stamp.publisher;
            match planted {
                Some(Planted::OwnOrder) => is_same_topic && !is_same_publisher,
                Some(Planted::SwapTopics) => !is_same_topic && is_same_publisher,
                _ => is_same_topic,
            }
        });
        let held = reader.swapped.take();
        if fits {
            self.check(process, client, stamp);
            return held;
        }
        if let Some(held) = held {
            self.check(process, client, held);
        }
        Some(stamp)
    }
}
