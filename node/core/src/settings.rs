//! The settings that the core applies: rules for topics, queues, services and clients.

mod rights;
mod scope;
mod subject;
mod subscribers;
mod timers;
mod topics;
pub mod units;
mod workers;

pub use self::rights::{ANY_CLIENT, ClientRule, Right, SHOWN_BYTES};
pub use self::scope::Scope;
pub(crate) use self::scope::Shares;
pub(crate) use self::subject::MAX_RULE_NAME_BYTES;
pub use self::subject::{RuleSet, RuleSubject};
pub use self::subscribers::{MAX_RULES, QueueConfig, QueuePolicy, QueueRule};
pub use self::timers::{
    MAX_ABSENCE, MAX_AGE, MAX_DEADLINE, MAX_RETRY_DELAY, MAX_TASK_TIME, MIN_DEADLINE, OUTAGE,
    RETRY_DELAY, RULES_REMEMBERED_FOR, WARN_AFTER,
};
pub use self::topics::{MAX_KEEP, TopicOrder, TopicRule};
pub use self::workers::{JobRule, ServiceRule, WorkQueueRule};
