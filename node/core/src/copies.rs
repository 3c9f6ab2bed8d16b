//! What the copies of queues and of last values have in common: ranges of finished ids, the expiry
//! of idempotency keys, parking, and acks that wait for a disk sync.

mod ids;
mod keys;
mod moving;
mod parking;
mod ranges;
mod sync_waiters;
mod timers;

pub(crate) use self::ids::{Ids, STAND_IN};
pub(crate) use self::keys::{KeyCursor, KeyOrder, MAX_KEYS};
pub use self::moving::{Amount, Moving};
pub(crate) use self::parking::Parking;
pub(crate) use self::sync_waiters::SyncWaiters;
pub(crate) use self::timers::KEY_LIFETIME;
