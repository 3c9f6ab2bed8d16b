//! The exchange of hellos, with which two nodes check each other before their link carries
//! messages.

use tokio::time::Instant;
use zmesh_core::dialing::{PADDING_BYTES, Route};
use zmesh_core::mesh::Instance;
use zmesh_core::wire::{self, Head, Hello, MARGIN_BYTES};

use super::Link;
use crate::link::error::LinkError;
use crate::zmtp::frames::{FrameLimits, WIDEST};
use crate::zmtp::heartbeat;
use crate::zmtp::intake::Read;

impl Link<'_> {
    /// Queues enough padding that the already padded hello fills a packet of this size.
    pub(in crate::link) fn pad_hello(&mut self, packet_bytes: usize) {
        self.packet_bytes = packet_bytes;
        self.pad(packet_bytes.saturating_sub(PADDING_BYTES));
    }

    /// Queues padding as several PINGs, because a peer accepts only short commands before the
    /// hello.
    pub(super) fn pad(&mut self, bytes: usize) {
        for _ in 0..bytes.div_ceil(PADDING_BYTES) {
            self.pipe
                .queue(heartbeat::padded_ping(PADDING_BYTES).into());
        }
    }

    /// The hello of this node.
    pub(in crate::link) fn hello(&self) -> Hello {
        let me = &self.driver.me;
        let cluster = me.cluster.clone();
        let name = me.name.clone();
        Hello::new(cluster, name, me.id, me.instance)
    }

    /// Sends a message that does not come from the core, such as the hello.
    pub(in crate::link) async fn send_head(&mut self, head: &Head) -> Result<(), LinkError> {
        self.pipe.queue(wire::encode_head(head, false).into());
        while !self.pipe.write()? {
            self.pipe.ready(false).await?;
        }
        Ok(())
    }

    /// Waits for the first message.
    pub(in crate::link) async fn read_head(&mut self) -> Result<Head, LinkError> {
        loop {
            // A peer may send a PING before its hello.
            self.pipe.write()?;
            self.pipe.ready(true).await?;

            let read = self.pipe.read(&mut self.driver.arena.borrow_mut())?;
            match read {
                Read::Closed => return Err(LinkError::Closed),
                Read::Blocked | Read::More => {}
                Read::Data(data) => {
                    self.received_at = Instant::now();
                    self.scan(data)?;
                    if !self.scanned.spans.is_empty() {
                        let span = self.scanned.spans.remove(0);
                        return Ok(wire::decode_head(&self.scanned.chunk, &span)?);
                    }
                }
            }
        }
    }

    /// Checks a peer's hello. The text of a refusal names both sides' values.
    pub(in crate::link) fn check(&self, hello: &Hello, route: Route) -> Result<Instance, String> {
        let me = &self.driver.me;
        if hello.cluster != me.cluster {
            return Err(format!(
                "node {} is of cluster {:?}, node {} of cluster {:?}",
                hello.name, hello.cluster, me.name, me.cluster
            ));
        }
        if !hello.is_understood() {
            return Err(format!(
                "node {} speaks link protocol {}, node {} speaks {}: {}",
                hello.name,
                hello.protocol,
                me.name,
                wire::PROTOCOL,
                wire::UPGRADE_REMEDY
            ));
        }
        if hello.partitions != zmesh_partition::PARTITIONS {
            return Err(format!(
                "node {} counts {} partitions, node {} counts {}",
                hello.name,
                hello.partitions,
                me.name,
                zmesh_partition::PARTITIONS
            ));
        }

        // Through a relay, a node dials itself only for its self-test.
        if hello.instance == me.instance.0 && route == Route::Direct {
            return Err(format!("node {} is this process itself", me.name));
        }
        Ok(Instance(hello.instance))
    }

    /// Raises the limits to those of a member of the mesh.
    pub(in crate::link) fn trust(&mut self) {
        self.limits = FrameLimits {
            message_bytes: WIDEST.message_bytes + MARGIN_BYTES,
            frames: 2,
        };
        self.pipe.set_limits(self.limits);
    }
}
