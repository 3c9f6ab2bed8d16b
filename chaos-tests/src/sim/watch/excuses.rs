//! The exceptions of the checks, each with the reason why no design could avoid it.
//!
//! The reasons rest on three premises: nodes keep serving without a quorum, data has two copies,
//! and memory is limited. What a design could avoid under them is a violation.

use clap::ValueEnum;

/// Why an outcome that a check rejects is no violation. It is counted only when that outcome
/// occurs. A lost message counts once for each subscriber that misses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Excuse {
    /// An unacked message is lost: its node crashed, or its publisher gave up.
    ///
    /// Until a node has passed a message on, it has the only copy.
    UnackedMessageLost,
    /// An unacked message misses a node that had no session with its sender.
    ///
    /// Nobody can keep messages for ever, or for subscriptions that it cannot learn.
    UnackedMessageApart,
    /// An acked message misses a node that had no session with its sender, or was reported dead.
    ///
    /// An ack that waited for an unreachable node would let one death stop all publishers.
    AckedMessageApart,
    /// A subscriber's full queue drops and counts an unacked message.
    ///
    /// A full queue must drop or block, and its policy says which.
    UnackedMessageDropped,
    /// A subscriber's full queue drops and counts an acked message.
    ///
    /// The same choice applies, because subscribers send no acks.
    AckedMessageDropped,
    /// An ack precedes the delivery at a node that had no session, or was reported dead.
    ///
    /// The sender cannot know that this node will return.
    AckBeforeDelivery,
    /// An ack names fewer receivers, after a subscriber has disconnected.
    ///
    /// The subscriber can go while the message is on its way.
    ReceiverLeft,
    /// A message or task that was resent, or sent through another node, follows a later one.
    ///
    /// Ids have no order, so no node knows that an earlier one is missing.
    ResentOutOfOrder,
    /// Subscribers see a topic in different orders, because several owners have sent it.
    ///
    /// A new owner cannot ask a dead or unreachable one what it has sent.
    OrderOfTwoOwners,
    /// An idle publisher is throttled, in a run with the policy `block` or with paused nodes.
    ///
    /// A node whose memory is used up, and that must not drop, can only stop reading.
    BackPressure,
    /// A request or an acked publish gets an error before the mesh has recovered.
    ///
    /// Its worker or a node on its way may be gone or late, and it needs an answer in time.
    ErrorDuringFaults,
    /// A request gets `busy` at its service's limit, or at an open circuit breaker.
    ///
    /// The service's rule demands it.
    ServiceBusy,
    /// A task is lost before its commit, or before the ack that its pusher asked for.
    ///
    /// Until then, it may have only one copy, or none.
    UncommittedTaskLost,
    /// A committed task without an ack is lost with all its copies.
    ///
    /// Its nodes and their disks ended before another copy could be made.
    UnackedTaskLost,
    /// An acked task is lost with all its copies.
    ///
    /// Its nodes and their disks ended before another copy could be made.
    AckedTaskLost,
    /// A group without members drops and counts an unacked message.
    ///
    /// Nobody knows whether a member will return, so the wait needs a limit.
    UnackedTaskAbandoned,
    /// A group without members drops and counts an acked message.
    ///
    /// Nobody knows whether a member will return, so the wait needs a limit.
    AckedTaskAbandoned,
    /// A task from before the recovery comes again, with a mark if its socket can have one.
    ///
    /// If a worker or a node fails, nobody knows whether the task was done.
    Redelivery,
    /// A task runs again, or a topic at two members, because their nodes were apart.
    ///
    /// Neither side can know what the other has delivered or finished.
    TaskOnBothSides,
    /// A resend counts as new, or a finished or running task returns, after its nodes have died.
    ///
    /// Ids have no more copies than the data. They belong to a queue, so a resend is also new if
    /// its group has changed its prefixes.
    IdLost,
    /// Tasks change their order or their member, after a worker or a node has come or gone.
    ///
    /// Tasks on their way to it return late. Waiting for them would stop the queue.
    TaskRerouted,
    /// A job runs again, because its reports were too new or were held up between its nodes.
    ///
    /// Without reports, a busy worker looks like a dead one.
    ReportsDelayed,
    /// The last write of a topic has no ack, and is lost.
    ///
    /// It may never have reached an owner.
    UnackedValueLost,
    /// An acked value is lost with all its copies, in crashes or in a drain that reports it.
    ///
    /// Its nodes and their disks ended before another copy could be made.
    AckedValueLost,
    /// An acked value is not kept, because its node has met no node with the rule.
    ///
    /// For that node, it is an ordinary message.
    AckedValueWithoutRule,
    /// A value replaces one that was sent later, but before its own ack.
    ///
    /// The writes are concurrent: the first may still be on its way, or be resent.
    ConcurrentValue,
    /// Of two values whose nodes were apart, the earlier one wins, because their clocks differ.
    ///
    /// Only clocks can order them. Nodes cannot compare these exactly, nor at all until they meet.
    ClocksWhileApart,
    /// A get lacks a value, while the nodes of the two are apart.
    ///
    /// One side cannot know the writes of the other.
    GetWhileApart,
    /// A subscriber gets a value again or a deletion: nodes were apart, or copies are away or lost.
    ///
    /// It has seen the other value, and must end with the current one.
    ValueRestored,
    /// A delay, a timeout or the memory of an id ends early, because a clock of its nodes jumped.
    ///
    /// A process cannot tell a jump of its monotonic clock from time that has passed. Nor can it
    /// check its wall clock after a restart, if no node has kept running.
    ClockJumped,
    /// A drain times out, because clients do not read, reply or make room in a full queue.
    ///
    /// The node can only wait or drop, and it reports what is left.
    DrainWaitsForClients,
    /// A drain times out, because no other node stays.
    ///
    /// Nobody can take the data, and the node reports what is left.
    DrainWithoutSuccessor,
    /// A drain times out, because a fault was between this node and another in its second half.
    ///
    /// A hand-off needs both nodes, and the node reports what is left.
    DrainHindered,
    /// A node ends a session before the mesh has recovered, in a run with failures.
    ///
    /// It cannot keep messages for a silent peer for ever.
    SessionEnded,
    /// A crashed node is reported alive once more.
    ///
    /// Its last refutation can arrive after its death.
    LateRefutation,
    /// A node declares a death, although it has heard nothing because it did not run.
    ///
    /// Silence during its own pause is no sign of isolation. If it counted as one, a node that
    /// pauses often would keep dead members.
    VerdictAfterPause,
}
