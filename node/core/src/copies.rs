//! What the copies of queues and of last values have in common: ranges of finished ids, the expiry
//! of idempotency keys, parking, and waiting for a sync.

mod barrier;
mod ids;
mod keys;
mod moving;
mod parking;
mod ranges;

pub(crate) use self::barrier::SyncBarrier;
pub(crate) use self::ids::{Id, Ids, STAND_IN};
pub(crate) use self::keys::{KeyCursor, KeyOrder, MOST_KEYS, REMEMBERED};
pub use self::moving::{Amount, Moving};
pub(crate) use self::parking::Parking;
