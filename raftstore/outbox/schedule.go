package outbox

import (
	"context"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// stepLimit is how many messages are looked at while commands wait.
const stepLimit = 1024

// schedule decides which keys take their turn during one leadership. Only the goroutine in lead uses it. The state alone says
// which message of a key is next, so that nothing here can change their order.
type schedule struct {
	*worker
	scanned           uint64           // the keys of all messages up to this number have a lane
	lanes             map[string]*lane // each is in one of the queues, running, or pausing
	fresh, retries    []*lane
	running, retrying int
	retriedLast       bool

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
}

func (w *worker) lead(ctx context.Context, _ uint64) error {
	s := &schedule{worker: w, lanes: map[string]*lane{}, added: make(chan struct{}, 1), done: make(chan *lane), due: make(chan *lane)}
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
			s.retries = append(s.retries, l)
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
			s.retries = append(s.retries, l)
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
	var seen, last uint64
	var unsealed bool
	changed := func(v view) bool {
		last, unsealed = v.last()
		return last != seen || unsealed
	}
	for ctx.Err() == nil && s.wait(ctx, changed) == nil {
		seen = last
		s.wake()
		// A conversion has added these messages. Any command gives them their ids.
		if unsealed && s.commit(ctx, s.emptyReceipt()) != nil {
			retry.Sleep(ctx, time.Second)
		}
	}
}

// scan gives the keys of new messages a lane.
func (s *schedule) scan(v view) {
	count := 0
	for number, key := range v.keysAfter(s.scanned) {
		if count == stepLimit {
			s.wake()
			return
		}
		count++
		s.scanned = number
		if s.lanes[key] == nil {
			s.lanes[key] = &lane{key: key}
			s.fresh = append(s.fresh, s.lanes[key])
		}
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
		if p.id != l.id { // an earlier leader may have committed a message that has failed here
			s.clearFailures(l)
		}
		if !ok {
			delete(s.lanes, l.key)
			continue
		}
		l.id = p.id
		s.running++
		if l.failures > 0 {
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
	mayRetry := len(s.retries) > 0 && s.retrying < max(1, s.Concurrency/2)
	switch {
	case s.running == s.Concurrency:
	case mayRetry && (len(s.fresh) == 0 || !s.retriedLast):
		l, s.retries = s.retries[0], s.retries[1:]
		s.retriedLast = true
	case len(s.fresh) > 0:
		l, s.fresh = s.fresh[0], s.fresh[1:]
		s.retriedLast = false
	}
	return l
}

func (s *schedule) finish(ctx context.Context, l *lane) {
	s.running--
	if l.failures > 0 {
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
	s.metrics.failures.Inc()
	s.warn("outbox: a delivery failed, and will be repeated", "key", l.key, "id", l.id, "attempt", l.failures, "error", l.err)
	l.pause = time.AfterFunc(s.pause(l.failures), func() { pass(ctx, l, s.due) })
}

func (s *schedule) clearFailures(l *lane) {
	if l.failures > 0 {
		s.metrics.failing.Dec()
	}
	l.failures = 0
}

func pass(ctx context.Context, l *lane, to chan<- *lane) {
	select {
	case to <- l:
	case <-ctx.Done():
	}
}
