//! Kinds of violations, planted bugs, and statistics.

use std::collections::BTreeMap;

use crate::sim::plan::Fault;
use crate::sim::trial::Operation;

/// The violated guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A record was replaced by one with a lower precedence.
    WentBack,
    /// A process that had ended was reported as alive.
    Resurrected,
    /// Another node than the member itself raised its incarnation, or announced that it has left.
    RaisedByOther,
    /// A node that received nothing from any other node declared a live one dead too early.
    IsolatedVerdict,
    /// Two nodes had equal view hashes, but different partition tables.
    Tables,
    /// A subscriber got a message twice.
    Duplicated,
    /// A subscriber got a message after a later one of the same publisher.
    Reordered,
    /// A subscriber missed a promised message.
    Lost,
    /// A message was changed.
    Damaged,
    /// Two subscribers got the messages of a topic in different orders.
    TopicOrder,
    /// Counters do not balance.
    Miscounted,
    /// Something exceeded its limit.
    Unbounded,
    /// Messages were lost without being counted.
    Uncounted,
    /// A node could not drain in time, without a fault.
    Undrained,
    /// The mesh did not recover: nodes disagree, or messages are not done.
    NotConverged,
    /// A node ended its session with another one, without a fault.
    PassedOver,
    /// A publisher was throttled, although it had no unacked messages.
    HeldBack,
    /// A node rejected a message of another node.
    Rejected,
    /// A committed task was lost.
    TaskLost,
    /// A task was redelivered without a redelivery mark.
    Unmarked,
    /// A worker got a task after a later one of the same pusher.
    TaskOrder,
    /// A task was redelivered without a fault.
    Redelivered,
    /// A client got an error for a valid message, or an invalid message.
    Refused,
    /// A message that matched a group entered none of its queues.
    Ungrouped,
    /// Two members had messages of the same topic at a time, although topics stay together.
    SplitTopic,
    /// A message was acked before all subscribers had it.
    EarlyAck,
    /// A publisher got no answer for a message, or too many.
    AnswerCount,
    /// Without a fault, a message was refused, or its ack named a wrong number of receivers.
    Unpublished,
    /// A request had no outcome when its deadline had passed.
    Overdue,
    /// A request had more than one outcome.
    Outcomes,
    /// A requester got the reply to another request, or a changed reply.
    WrongAnswer,
    /// A reply came from a worker that never had the request.
    WrongWorker,
    /// A request that is not idempotent was delivered to a second worker.
    DeliveredTwice,
    /// A request failed without a fault.
    Unanswered,
    /// A subscriber of a topic with kept messages got an older message after a newer one, or one
    /// twice.
    OldValue,
    /// Two subscribers of a topic with kept messages ended with different last ones.
    OtherValue,
    /// After the recovery, a node took a new value for a superseded one.
    SkippedValue,
    /// A get lacked an acked value or deletion.
    ValueLost,
    /// A reader did not end with the current values.
    StaleValue,
    /// A subscriber got an acked value or deletion twice.
    RepeatedValue,
    /// A subscriber got an acked value after one that was first sent after that ack.
    ValueWentBack,
    /// A new subscriber or a get saw a deletion.
    ShownDeletion,
    /// A finished task still existed after the nodes had met.
    TaskReturned,
    /// A delayed task was delivered before its time.
    EarlyTask,
    /// A task was redelivered although its worker reported progress.
    JobRepeated,
    /// A queue did not slow its retries although all its tasks failed.
    FastRetries,
    /// A paused queue delivered a task.
    PauseIgnored,
    /// A worker did not learn that its job had exceeded the time limit.
    JobOverran,
    /// The last disk with an acked task erased it, although it was not finished.
    Erased,
    /// The healthy nodes did not detect a single fault in time.
    Undetected,
    /// After a single fault was detected, an operation among the other nodes failed or was late.
    Harmed,
}

/// A planted bug, which a check must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// A node loses its connections after the recovery.
    LateCut,
    /// Drops for unreachable nodes are not counted.
    LostCount,
    /// A draining node never finishes.
    StuckDrain,
    /// A record is replaced by an older one.
    WentBack,
    /// A node reports a process that has ended as alive.
    Resurrection,
    /// A node raises the incarnation of another one.
    RaisedByOther,
    /// An isolated node declares the other nodes dead too early.
    IsolatedVerdict,
    /// A partition table lacks one member.
    WrongTable,
    /// A subscriber gets a message twice.
    Duplicate,
    /// A subscriber misses a message.
    Loss,
    /// A subscriber gets two messages in the wrong order.
    Swap,
    /// A subscriber gets two messages of one publisher on different topics in the wrong order.
    SwapTopics,
    /// A subscriber is never notified that its subscription is ready.
    LostReady,
    /// A message is changed.
    Damage,
    /// Subscribers get the messages of two publishers in different orders.
    OwnOrder,
    /// A node does not count the messages that it delivers.
    Miscount,
    /// A node reads from a publisher that has exceeded its budget.
    BudgetIgnored,
    /// A network partition never ends.
    LastingCut,
    /// The operator removes the old key before all nodes have the new one, and then stops.
    EarlyRemoval,
    /// A lost `done`: a publisher's messages remain unacked for ever.
    LostDone,
    /// Acks are lost without a fault.
    LostAcks,
    /// A node does not learn the number of the next message on a new link.
    LostBegin,
    /// A throttled publisher is not notified that it can continue.
    LostWake,
    /// Publishers are throttled because of the messages of others.
    SharedBudget,
    /// A redelivered task has no redelivery mark.
    LostMark,
    /// The ack of a task is lost.
    LostTask,
    /// A worker gets two tasks in the wrong order.
    TaskSwap,
    /// A worker does not ack its tasks.
    MuteWorker,
    /// A worker acks a task that does not exist.
    WrongId,
    /// A message does not enter the queue of a group.
    LostShare,
    /// A member gets messages that are in flight at another one.
    SplitTopic,
    /// A message is acked too early.
    EarlyAck,
    /// A publisher gets no answer for a message.
    LostAnswer,
    /// An ack names a wrong number of receivers.
    WrongNumber,
    /// A resent message counts as a new one.
    FreshKey,
    /// Nodes give requests more time than their deadline.
    LongDeadline,
    /// A requester gets two outcomes of a request.
    SecondOutcome,
    /// A worker answers another request than the one that it has.
    MixedAnswer,
    /// A worker answers in the name of another worker.
    ForgedAnswer,
    /// Nodes treat all services as idempotent.
    Idempotent,
    /// Workers do not answer, without a fault.
    NoAnswer,
    /// Subscribers of topics with kept messages get some twice.
    OldValue,
    /// Some subscribers of topics with kept messages miss the last ones.
    MissedValue,
    /// Values reach the nodes of their subscribers with old stamps.
    OldStamp,
    /// Deletions are acked, but have no effect.
    LostDeletion,
    /// A resent value counts as a new one.
    RevivedValue,
    /// Subscribers stay with the first value of each topic.
    StaleSubscriber,
    /// Subscribers get acked values twice.
    RepeatedValue,
    /// Subscribers get an earlier acked value after the current one.
    LateValue,
    /// New subscribers get deletions.
    ShownDeletion,
    /// Nodes ignore some acks of workers.
    LostFinish,
    /// The first delivery of a task has a mark, and the second one has none.
    EarlyMark,
    /// A resent push counts as a new one.
    SecondTask,
    /// Tasks wait for only half their delay.
    EarlyTask,
    /// Some tasks wait for twice their delay.
    LateTask,
    /// Reports of progress are lost.
    LostProgress,
    /// A purge removes nothing.
    LostPurge,
    /// Queues detect no outage.
    MissedOutage,
    /// A pause has no effect.
    LostPause,
    /// Workers do not learn of the time limit.
    EndlessJob,
    /// Nodes do not know their zones.
    NoZones,
    /// A disk reports a sync before it has written.
    EarlySync,
    /// Disks never learn that a task is finished.
    LostEnds,
    /// Nodes without a disk claim to have one.
    FakeDisk,
    /// A full disk reports a batch as synced that does not fit.
    FullDiskSyncs,
    /// Nodes evict values whose rule says `refuse`.
    Unprotected,
    /// Delays follow the wall clock of a running node.
    WallDelays,
    /// No node notices the fault of a trial.
    UnnoticedFault,
    /// The fault of a trial counts as detected while the nodes still wait for the bad one.
    IgnoredFault,
}

/// Evidence that a shortage or a wrong clock has had an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Strain {
    /// A batch did not fit on its disk.
    DiskFull,
    /// A node began to evict values.
    Eviction,
    /// A node dropped an unacked value because of `kept-size`.
    ValueRefused,
    /// A node merged its disk with a wall clock that had been set since its last start.
    ClockChanged,
}

/// Statistics of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Messages published.
    pub published: u64,
    /// Messages delivered to subscribers.
    pub delivered: u64,
    /// Messages that a subscriber had to get, counted once for each subscriber.
    pub promised: u64,
    /// Running processes that a node declared dead.
    pub false_deaths: u64,
    /// Faults injected, by kind.
    pub faults: BTreeMap<Fault, u64>,
    /// Effects of shortages and wrong clocks, by kind.
    pub strains: BTreeMap<Strain, u64>,
    /// Number of times that a host got other security settings.
    pub key_changes: u64,
    /// Pushed tasks.
    pub tasks: u64,
    /// Tasks that became dead letters.
    pub dead_tasks: u64,
    /// Values and deletions that were sent for an ack.
    pub writes: u64,
    /// Gets that ended without an error.
    pub gets: u64,
    /// Requests.
    pub requests: u64,
    /// Requests that failed.
    pub failed_requests: u64,
    /// Operations that had to succeed in their usual time beside a fault, by kind.
    pub judged: BTreeMap<Operation, u64>,
    /// Events of the simulation.
    pub events: u64,
}

impl Counts {
    /// Counts an effect.
    pub fn note(&mut self, strain: Strain) {
        *self.strains.entry(strain).or_default() += 1;
    }

    /// Adds the statistics of another run.
    pub fn add(&mut self, other: &Self) {
        self.published += other.published;
        self.delivered += other.delivered;
        self.promised += other.promised;
        self.false_deaths += other.false_deaths;
        for (fault, count) in &other.faults {
            *self.faults.entry(*fault).or_default() += count;
        }
        for (strain, count) in &other.strains {
            *self.strains.entry(*strain).or_default() += count;
        }
        for (operation, count) in &other.judged {
            *self.judged.entry(*operation).or_default() += count;
        }
        self.key_changes += other.key_changes;
        self.tasks += other.tasks;
        self.dead_tasks += other.dead_tasks;
        self.writes += other.writes;
        self.gets += other.gets;
        self.requests += other.requests;
        self.failed_requests += other.failed_requests;
        self.events += other.events;
    }
}
