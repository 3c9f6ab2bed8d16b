// The order within each topic of a sticky consumer.

package zmesh

import (
	"bytes"
	"time"
)

// How long a handler that was cancelled at its time limit still holds up its topic.
const releaseTime = 500 * time.Millisecond

// busyTopics lets one job of each topic wait for a runner or run. It holds the later ones.
type busyTopics struct {
	later map[string][]*job
	held  int
}

// topicOf knows that the topic of a single frame ends at its first space.
func topicOf(message Body) string {
	topic := message.Frame(0)
	if len(message) == 1 {
		topic, _, _ = bytes.Cut(topic, []byte(" "))
	}
	return string(topic)
}

// admit reports whether the job is the first of its topic. Otherwise it holds the job.
func (b *busyTopics) admit(j *job) bool {
	later, isBusy := b.later[j.topic]
	if isBusy {
		later = append(later, j)
		b.held++
	}
	b.later[j.topic] = later
	return !isBusy
}

// release returns the job that follows one that has ended, or nil.
func (b *busyTopics) release(ended *job) *job {
	later := b.later[ended.topic]
	if len(later) == 0 {
		delete(b.later, ended.topic)
		return nil
	}
	next := later[0]
	later[0], b.later[ended.topic] = nil, later[1:]
	b.held--
	return next
}

func (b *busyTopics) retain(keeps func(*job) bool) {
	for topic, later := range b.later {
		var kept []*job
		for _, j := range later {
			if keeps(j) {
				kept = append(kept, j)
			}
		}
		b.later[topic] = kept
		b.held -= len(later) - len(kept)
	}
}

// releaseTopic lets the next message of a job's topic begin.
func (w *worker) releaseTopic(j *job) {
	if !w.isSticky || j.hasReleasedTopic {
		return
	}
	j.hasReleasedTopic = true
	if next := w.topics.release(j); next != nil {
		w.waiting.push(next)
	}
}

// releaseTopicSoon is for a handler that may hang for ever. The later messages of its topic would
// time out behind it, and become dead letters without having run.
func (w *worker) releaseTopicSoon(j *job) {
	if !w.isSticky {
		return
	}
	time.AfterFunc(releaseTime, func() {
		w.Lock()
		defer w.Unlock()
		w.releaseTopic(j)
		w.wakeRunner()
	})
}
