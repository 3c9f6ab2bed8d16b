//! What the node of a worker tells the owner of the worker's queue.

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use bytes::Bytes;

use super::TaskId;
use crate::mesh::ClientId;
use crate::wire::Trailing;

/// How a consumer of a group wants the messages of one topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Affinity {
    /// Any consumer may get them.
    #[default]
    None,
    /// They go to one consumer at a time, in order.
    Sticky,
    /// The same, and this consumer has at most one of them in flight.
    Serial,
}

/// The state of one worker of a queue, which the worker's node sends to the queue's owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// The name of the queue.
    pub queue: Bytes,
    /// The id of the worker's connection at the node that sends this registration.
    pub worker: ClientId,
    /// The worker's credit: how many tasks it can have at a time, or 0 if it takes no more.
    pub credit: u32,
    /// Only for groups: how the worker wants the messages of one topic.
    pub affinity: Affinity,
    /// Whether the worker never reports tasks as done or failed. A task then counts as done once it
    /// is written to the worker's connection.
    pub silent: bool,
    /// Whether the worker takes no new tasks for now, because its node is about to stop, or because
    /// the worker has not yet read many earlier tasks.
    pub leaves: bool,
    /// The tasks of this queue that the worker has been given and has not finished.
    pub holding: Vec<TaskId>,
    /// The `seq` of the last [`super::Message::Give`] for this worker that its node has received
    /// from the owner. From it, the owner can tell which tasks are still in transit.
    pub heard: u64,
}

impl Registration {
    /// The registration of a worker that takes no more tasks, but still has the tasks in `holding`.
    pub(crate) fn end(queue: Bytes, worker: ClientId, holding: Vec<TaskId>, heard: u64) -> Self {
        Self {
            queue,
            worker,
            credit: 0,
            affinity: Affinity::None,
            silent: false,
            leaves: false,
            holding,
            heard,
        }
    }
}

/// The registrations of several workers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registrations(pub Vec<Registration>);

// The layout of a registration has only a flag for `Sticky`. So its message ends with the positions
// of the registrations that are `Serial`, which older nodes ignore.
impl Registration {
    fn encode_fields<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let is_sticky = self.affinity != Affinity::None;
        (&self.queue[..], self.worker, self.credit).encode(encoder)?;
        (is_sticky, self.silent, self.leaves).encode(encoder)?;
        (&self.holding, self.heard).encode(encoder)
    }

    fn decode_fields<D: Decoder>(decoder: &mut D) -> Result<Self, DecodeError> {
        Ok(Self {
            queue: Vec::<u8>::decode(decoder)?.into(),
            worker: Decode::decode(decoder)?,
            credit: Decode::decode(decoder)?,
            affinity: if bool::decode(decoder)? {
                Affinity::Sticky
            } else {
                Affinity::None
            },
            silent: Decode::decode(decoder)?,
            leaves: Decode::decode(decoder)?,
            holding: Decode::decode(decoder)?,
            heard: Decode::decode(decoder)?,
        })
    }
}

fn encode_serial<E: Encoder>(all: &[Registration], encoder: &mut E) -> Result<(), EncodeError> {
    let serial = (0_u32..)
        .zip(all)
        .filter(|(_, it)| it.affinity == Affinity::Serial);
    Trailing(serial.map(|(position, _)| position).collect::<Vec<_>>()).encode(encoder)
}

fn decode_serial<D: Decoder>(all: &mut [Registration], decoder: &mut D) -> Result<(), DecodeError> {
    for position in Trailing::<u32>::decode(decoder)?.0 {
        let Some(registration) = all.get_mut(position as usize) else {
            return Err(DecodeError::Other("no such registration"));
        };
        registration.affinity = Affinity::Serial;
    }
    Ok(())
}

impl Encode for Registration {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.encode_fields(encoder)?;
        encode_serial(std::slice::from_ref(self), encoder)
    }
}

impl<Context> Decode<Context> for Registration {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let mut one = Self::decode_fields(decoder)?;
        decode_serial(std::slice::from_mut(&mut one), decoder)?;
        Ok(one)
    }
}

impl Encode for Registrations {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        (self.0.len() as u64).encode(encoder)?;
        self.0.iter().try_for_each(|it| it.encode_fields(encoder))?;
        encode_serial(&self.0, encoder)
    }
}

impl<Context> Decode<Context> for Registrations {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let mut all = (0..u64::decode(decoder)?)
            .map(|_| Registration::decode_fields(decoder))
            .collect::<Result<Vec<_>, _>>()?;
        decode_serial(&mut all, decoder)?;
        Ok(Self(all))
    }
}

bincode::impl_borrow_decode!(Registration);
bincode::impl_borrow_decode!(Registrations);
