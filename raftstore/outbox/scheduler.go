package outbox

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/tidwall/btree"
)

// stepLimit is how many messages are looked at while commands wait.
const stepLimit = 1024

// schedule decides which keys take their turn during one leadership. Only the goroutine in lead uses it. The state alone says
// which message of a key is next, so that nothing here can change their order.
type schedule struct {
	*worker
	scanned           position         // the keys of all messages up to here have a lane
	lanes             map[string]*lane // each is in one of the queues, running, or pausing
	fresh             []*lane
	retries           *retryQueue
	running, retrying int
	retriedLast       bool
	created           int // lanes

	added     chan struct{}
	done, due chan *lane
	tasks     sync.WaitGroup
}

// lane is a key that may have messages.
type lane struct {
	key      string
	id       string // of the latest message that was tried
	failures int    // of that message
	err      error  // of the latest attempt
	pause    *time.Timer

	arrival   int // in the retryQueue
	serial    int // higher for a lane that was created later
	suspicion int // failures, plus one if the message has probably failed on an earlier leader; a lane with any counts as a retry
}

func (w *worker) lead(ctx context.Context, _ uint64) error {
	s := &schedule{worker: w, lanes: map[string]*lane{}, added: make(chan struct{}, 1), done: make(chan *lane), due: make(chan *lane)}
	s.retries = newRetryQueue()
	ctx, cancel := context.WithCancel(ctx)
	defer s.end()
	defer cancel()
	s.tasks.Go(func() { s.noticeMessages(ctx) })
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.added:
		case l := <-s.done:
			s.finish(ctx, l)
		case l := <-s.due:
			s.retries.push(l)
		}
		s.collect(ctx)
		// Unlike a stale read, Wait sees the receipts that this node has committed.
		err := w.wait(ctx, func(v view) bool {
			s.scan(v)
			s.start(ctx, v)
			return true
		})
		if err != nil {
			return err
		}
	}
}

// collect takes in the other lanes that are ready, so that they share one look at the state.
func (s *schedule) collect(ctx context.Context) {
	for {
		select {
		case l := <-s.done:
			s.finish(ctx, l)
		case l := <-s.due:
			s.retries.push(l)
		default:
			return
		}
	}
}

func (s *schedule) end() {
	s.tasks.Wait()
	for _, l := range s.lanes {
		if l.pause != nil {
			l.pause.Stop()
		}
	}
	s.metrics.failing.Set(0)
}

func (s *schedule) wake() {
	select {
	case s.added <- struct{}{}:
	default:
	}
}

func (s *schedule) noticeMessages(ctx context.Context) {
	var seen, end position
	changed := func(v view) bool {
		end = v.end()
		return end != seen
	}
	for ctx.Err() == nil && s.wait(ctx, changed) == nil {
		seen = end
		s.wake()
	}
}

// scan gives the keys of new messages a lane.
func (s *schedule) scan(v view) {
	count := 0
	if series := v.end().series; series != s.scanned.series {
		s.scanned = position{series: series}
	}
	for m := range v.after(s.scanned.number) {
		if count == stepLimit {
			s.wake()
			return
		}
		count++
		s.scanned.number = m.number
		if s.lanes[m.key] == nil {
			s.addLane(m)
		}
	}
}

func (s *schedule) addLane(first label) {
	s.created++
	l := &lane{key: first.key, serial: s.created}
	s.lanes[l.key] = l
	if s.now().Sub(first.added) > s.Timeout {
		l.suspicion = 1
		s.retries.push(l)
	} else {
		s.fresh = append(s.fresh, l)
	}
}

// start starts as many deliveries as it may.
func (s *schedule) start(ctx context.Context, v view) {
	for range stepLimit {
		l := s.next()
		if l == nil || ctx.Err() != nil {
			return
		}
		p, ok := v.first(l.key)
		if l.id != "" && p.id != l.id { // an earlier leader may have committed a message that has failed here
			s.clearFailures(l)
		}
		if !ok {
			delete(s.lanes, l.key)
			continue
		}
		l.id = p.id
		s.running++
		if l.suspicion > 0 {
			s.retrying++
		}
		s.tasks.Go(func() {
			l.err = s.send(ctx, p, l.failures+1)
			pass(ctx, l, s.done)
		})
	}
	s.wake()
}

// next takes turns between retries and other deliveries. Retries may all hang, so they never get more than half of the room.
func (s *schedule) next() (l *lane) {
	mayRetry := s.retries.len() > 0 && s.retrying < max(1, s.Concurrency/2)
	switch {
	case s.running == s.Concurrency:
	case mayRetry && (len(s.fresh) == 0 || !s.retriedLast):
		l = s.retries.pop()
		s.retriedLast = true
	case len(s.fresh) > 0:
		l, s.fresh = s.fresh[0], s.fresh[1:]
		s.retriedLast = false
	}
	return l
}

func (s *schedule) finish(ctx context.Context, l *lane) {
	s.running--
	if l.suspicion > 0 {
		s.retrying--
	}
	if l.err == nil {
		s.metrics.delivered.Inc()
		s.clearFailures(l)
		s.fresh = append(s.fresh, l)
		return
	}
	if ctx.Err() != nil { // the message is not to blame
		return
	}
	if l.failures == 0 {
		s.metrics.failing.Inc()
	}
	l.failures++
	l.suspicion++
	s.metrics.failures.Inc()
	s.warn("outbox: a delivery failed, and will be repeated", "key", l.key, "id", l.id, "attempt", l.failures, "error", l.err)
	l.pause = time.AfterFunc(s.pause(l.failures), func() { pass(ctx, l, s.due) })
}

func (s *schedule) clearFailures(l *lane) {
	if l.failures > 0 {
		s.metrics.failing.Dec()
	}
	l.failures, l.suspicion = 0, 0
}

func pass(ctx context.Context, l *lane, to chan<- *lane) {
	select {
	case to <- l:
	case <-ctx.Done():
	}
}

// retryQueue has the retries that are due. By arrival alone, one slip would put a key behind all that keep failing.
// By promise alone, a key that has failed often could wait for ever. So the two orders take turns.
type retryQueue struct {
	next, other *btree.BTreeG[*lane]
	arrivals    int
}

func newRetryQueue() *retryQueue {
	byPromise := func(a, b *lane) bool {
		return cmp.Or(cmp.Compare(a.suspicion, b.suspicion), cmp.Compare(b.serial, a.serial)) < 0
	}
	byArrival := func(a, b *lane) bool { return a.arrival < b.arrival }
	return &retryQueue{next: btree.NewBTreeG(byPromise), other: btree.NewBTreeG(byArrival)}
}

func (q *retryQueue) len() int { return q.next.Len() }

func (q *retryQueue) push(l *lane) {
	q.arrivals++
	l.arrival = q.arrivals
	q.next.Set(l)
	q.other.Set(l)
}

func (q *retryQueue) pop() *lane {
	l, _ := q.next.PopMin()
	q.other.Delete(l)
	q.next, q.other = q.other, q.next
	return l
}
