// The link of a worker: its registrations, its tasks or requests, and their outcomes.

package zmesh

import (
	"context"
	"strings"
	"time"
)

// The waiting jobs at which a worker that has more than its credit stops reading.
const maxWaitingBytes = 16 << 20

// A job is one run of a task or request.
type job struct {
	// The handler reads these four without the lock.
	firstID string
	body    Body
	ctx     context.Context
	request requestContext

	// The id with the latest redelivery mark, and the connection that has brought it.
	id   string
	conn *conn
	// The registration whose credit the job uses.
	source *registration
	// It is set when a task begins, or a request that is cancelled at its deadline.
	cancel context.CancelFunc
	// The position among the running jobs.
	slot int
	// They are set only in a sticky group.
	topic            string
	hasReleasedTopic bool
	// When the handler of a request counts as hung, or zero.
	hungAt time.Time
	// Whether a task has exceeded its time limit, or a request its deadline.
	isExpired, hasOverrun bool
}

type worker struct {
	*link
	role
	handler func(*job) (Body, error)
	jobCtx  context.Context
	stop    context.CancelFunc
	runners runners
	// The context of new requests. It is replaced when it has freed hung handlers.
	requestCtx     context.Context
	cancelRequests context.CancelFunc
	overruns       overruns

	// Invariant: each connection of the link has a registration.
	registrations map[*conn]*registration
	// The jobs that wait for a runner, those that wait for their topic, and the memory of both.
	waiting      fifo[*job]
	topics       busyTopics
	waitingBytes int
	// The running jobs, and how many of them have exceeded their time limit.
	running []*job
	expired int
	// The waiting and running tasks within their time limit, by their ids without a mark.
	tasks map[string]*job
	// Outcomes that wait for a connection. A lost node has already read the repeats.
	unsent, repeats []outcome
	slab            slab

	hasHadJob, isStopping bool
	// An aborted worker begins no job.
	isAborted bool
	// Why the worker cannot go on.
	err error
	// The last refusal, which is not reported again.
	lastRefusal Error
}

func newWorker(
	jobCtx context.Context, client *Client, role role,
	handler func(*job) (Body, error), stop func(),
) *worker {
	w := &worker{role: role, handler: handler, jobCtx: jobCtx, stop: stop}
	w.registrations, w.tasks = map[*conn]*registration{}, map[string]*job{}
	w.topics.later = map[string][]*job{}
	w.requestCtx, w.cancelRequests = context.WithCancel(jobCtx)
	// The link outlasts the client's context, for the last outcomes.
	w.link = newLink(context.Background(), client, "DEALER", w)
	w.runners.wakeup.L = w.guard
	return w
}

func unmarked(id string) string {
	id, _, _ = strings.Cut(id, ".")
	return id
}

func (w *worker) handleMessage(c *conn, message Body) {
	switch r := w.registrations[c]; string(message[0]) {
	case "$zmesh.error":
		if message.has(1, "time_limit") {
			w.expire(string(message.Frame(3)))
		} else {
			w.handleError(parseError(message))
		}
	case "$zmesh.synced":
		r.noteSynced()
	case "$zmesh.subscribed":
		w.client.tellGroup(message)
		if r.subscribed++; r.subscribed == len(w.subjects) && c == w.current {
			w.client.tell(Event{Kind: EventJoined, Group: w.group})
		}
	default:
		w.accept(r, string(message[0]), message[1:])
	}
}

func (w *worker) accept(source *registration, id string, body Body) {
	j := &job{firstID: id, id: id, conn: source.conn, source: source}
	if w.isService && source.conn.hasDeadlines {
		j.readDeadlines()
	} else if !w.isService {
		key := unmarked(id)
		if held := w.tasks[key]; held != nil {
			// The task is redelivered while its job runs here. That job ends the new delivery.
			held.id, held.conn = id, source.conn
			return
		}
		w.tasks[key] = j
		// Repeating an earlier rejection would override the new outcome.
		for _, c := range w.conns {
			w.registrations[c].rejections.retain(func(it sentOutcome) bool {
				return unmarked(it.id) != key
			})
		}
	}
	j.body, w.hasHadJob = w.slab.clone(body), true
	source.open++
	w.waitingBytes += j.memory()
	if w.isSticky {
		j.topic = topicOf(body)
	}
	if !w.isSticky || w.topics.admit(j) {
		w.waiting.push(j)
	}
}

// jobs counts those that wait or run.
func (w *worker) jobs() int { return w.waiting.len() + w.topics.held + len(w.running) }

func (j *job) memory() int { return len(j.firstID) + j.body.memory() }

func (w *worker) expire(id string) {
	if j := w.tasks[unmarked(id)]; j != nil && j.cancel != nil && j.id == id {
		delete(w.tasks, unmarked(id))
		j.cancel()
		j.isExpired = true
		w.expired++
		w.releaseTopicSoon(j)
		const text = "the task %s of %s has exceeded the time-limit of its queue"
		w.client.warn(newError(ErrTimeout, text, id, w.name()))
	}
}

func (w *worker) handleError(err *Error) {
	// A job shows that the registration is valid, so the error is about another message.
	if !w.hasHadJob && (err.Is(ErrBadRequest) || err.Is(ErrDenied)) {
		if !w.isStopping {
			w.err, w.isStopping = err, true
			w.stop()
		}
	} else if *err != w.lastRefusal {
		w.lastRefusal = *err
		w.client.warn(err)
	}
}

// beginJob returns nil for a request whose deadline has passed.
func (w *worker) beginJob() *job {
	if w.isFull() {
		w.broadcast()
	}
	j := w.waiting.pop()
	w.waitingBytes -= j.memory()
	if j.isOverdue() {
		w.skip(j)
		w.step()
		return nil
	}
	j.slot, w.running = len(w.running), append(w.running, j)
	if w.isService {
		w.beginRequest(j)
	} else {
		j.ctx, j.cancel = context.WithCancel(w.jobCtx)
	}
	return j
}

// removeJob forgets a job whose handler has returned.
func (w *worker) removeJob(j *job) {
	last := len(w.running) - 1
	moved := w.running[last]
	w.running[j.slot], moved.slot = moved, j.slot
	w.running[last], w.running = nil, w.running[:last]
	if j.source.open--; j.isExpired {
		w.expired--
	}
	if j.cancel != nil {
		j.cancel()
	}
	if w.isService {
		w.countOverrun(j)
		w.warnOfOverruns()
	} else if w.tasks[unmarked(j.id)] == j {
		delete(w.tasks, unmarked(j.id))
	}
	w.releaseTopic(j)
}

// abortJob reports nothing, because the handler is not at fault.
func (w *worker) abortJob(j *job) {
	if w.isAborted = true; !j.isExpired && !w.hasEnded {
		w.client.abortedJobs.Add(1)
	}
	w.removeJob(j)
	w.step()
}

func (w *worker) finishJob(j *job, result outcome) {
	w.removeJob(j)
	result.id = j.id
	r := w.registrations[j.conn]
	if r != nil {
		w.report(r, result)
	}
	// A request ends with the connection of its worker, but any node takes the outcome of a task.
	if !w.isService && (r == nil || r.isCutOff && result.isRepeatable()) {
		w.unsent = append(w.unsent, result)
	}
	switch {
	case w.isStopping || j.conn != w.current || r.offered < w.credit || r != j.source:
		w.step()
	case w.jobs() == 0:
		j.conn.flushNow()
	default:
		j.conn.flush()
	}
}

func (w *worker) report(r *registration, result outcome) {
	if excess := r.send(result); excess != nil {
		w.handleError(excess)
	}
}

// freeCredit is the credit without the jobs that the current node does not know of. It does learn
// of the tasks of a lost connection, through their claims.
func (w *worker) freeCredit(current *registration) int {
	if w.isService {
		// A service without a worker would fail its requests.
		return clamp(w.credit-(w.jobs()-current.open), 1, w.credit)
	}
	free := w.credit
	for _, r := range w.registrations {
		if r != current {
			free -= r.open
		}
	}
	return free
}

// offer registers at the current node. For tasks, this also says that the worker has room, so a
// full worker sends nothing.
func (w *worker) offer(r *registration) {
	hasRoom := w.jobs() < w.credit
	// A group without consumers ends, so even a full consumer joins once its former node has gone.
	isMissed := w.group != "" && r.standing == unregistered && len(w.conns) == 1
	if !w.isStopping && (hasRoom || isMissed || w.isService) {
		if err := r.register(w.freeCredit(r)); err != nil {
			w.handleError(err)
		}
	}
}

// reportProgress keeps the running tasks. At a new node, a report claims its task. A waiting job
// gets no report, because the first one starts its time limit.
func (w *worker) reportProgress(c *conn) {
	for _, j := range w.tasks {
		own := w.registrations[j.conn]
		isClaim := c == w.current && (own == nil || own.isCutOff)
		if j.cancel != nil && (isClaim || j.conn == c) {
			c.command("$zmesh.working", j.id)
		}
	}
}

func (w *worker) handleConnect(c *conn) {
	w.registrations[c] = &registration{role: &w.role, conn: c}
	w.reportProgress(c)
}

func (w *worker) handleTick() {
	if w.isService && !w.isAborted {
		w.checkDeadlines()
	}
	for c, r := range w.registrations {
		if r.tick(); !c.hasRoom() {
			continue
		}
		w.reportProgress(c)
		// A node forgets a worker that was paused.
		if c == w.current && w.isNewSecond() {
			w.offer(r)
		}
	}
}

func (w *worker) handleRetire(c *conn) {
	r := w.registrations[c]
	if r.isCutOff = c.state == stateUnreachable; r.isCutOff {
		w.repeatAcks(r)
	}
	r.unregister()
}

func (w *worker) repeatAcks(r *registration) {
	unread, recent := r.takeAcks()
	w.unsent, w.repeats = append(w.unsent, unread...), append(w.repeats, recent...)
}

func (w *worker) handleLoss(c *conn, _ *Error) {
	w.repeatAcks(w.registrations[c])
	delete(w.registrations, c)
	// The mesh gives the jobs that have not begun to other workers.
	keeps := func(j *job) bool {
		if j.conn == c {
			delete(w.tasks, unmarked(j.id))
			w.waitingBytes -= j.memory()
			j.source.open--
		}
		return j.conn != c
	}
	w.topics.retain(keeps)
	w.waiting.retain(func(j *job) bool {
		if j.conn == c {
			w.releaseTopic(j)
		}
		return keeps(j)
	})
}

func (w *worker) advance() {
	w.wakeRunner()
	r := w.registrations[w.current]
	if r == nil {
		return
	}
	// The worker leaves first, because an outcome would bring the next job.
	if w.isStopping {
		r.unregister()
	}
	for _, result := range append(w.repeats, w.unsent...) {
		w.report(r, result)
	}
	w.repeats, w.unsent = nil, nil
	if r.offered < w.credit && r.offered < w.freeCredit(r) {
		w.offer(r)
	}
	r.announce(w.client)
}

func (w *worker) needs(c *conn) bool {
	r := w.registrations[c]
	return r.open > 0 || !r.hasLeft()
}

// isFull is needed for requests to all workers, which no credit limits.
func (w *worker) isFull() bool {
	waiting := w.waiting.len() + w.topics.held
	return waiting > w.credit*len(w.subjects) && w.waitingBytes >= maxWaitingBytes
}
