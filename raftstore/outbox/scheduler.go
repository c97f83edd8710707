package outbox

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// maxBatch limits how many messages are scanned, and how many lanes are started, in one read of the state. Commands
// cannot be applied during that read.
const maxBatch = 1024

// scheduler decides which keys get a delivery next, during one epoch of this node's leadership. It only chooses among
// keys. Which message of a key is next is always read from the state, so no mistake here can reorder them.
//
// Each key that may have messages has a lane. A lane is in exactly one of four places: in fresh, in retries, running a
// delivery, or waiting for its backoff timer. The goroutine that runs lead owns all fields. It lends a lane to the
// goroutine of its delivery, and gets it back through the channel done.
type scheduler struct {
	*worker
	scanned      position         // the keys of all messages up to here have been given a lane
	inherited    *position        // the end of the outbox when this epoch began; nil until the first scan
	lanes        map[string]*lane // by key
	fresh        []*lane          // the ready lanes without a penalty, oldest first
	retries      *retryQueue      // the ready lanes with a penalty
	slots        slots
	retriedLast  bool // the latest lane that popLane returned was a retry
	lanesCreated int  // for lane.serial

	added     chan struct{}  // signals that there may be more to scan or start
	done, due chan *lane     // done gets a lane when its delivery ends, and due when its backoff ends
	succeeded chan *lane     // gets a lane whose receiver has succeeded, before done gets it
	tasks     sync.WaitGroup // the deliveries and watchMessages
}

// lane is the delivery state of one key. It has at most one delivery in progress, which keeps the key's messages in
// order.
type lane struct {
	key          string
	messageID    string      // the ID of the message that was tried last, or that the lane was created for
	removed      bool        // that message has left the outbox since
	failures     int         // how often that message has failed in this epoch
	attempt      int         // the number of the latest attempt
	err          error       // the result of the latest attempt
	isDelivered  bool        // the receiver has succeeded in the latest attempt
	backoffTimer *time.Timer // sends the lane to scheduler.due

	arrival int // the lane's place in the retryQueue's order of arrival
	serial  int // higher for a lane that was created, or moved ahead, later
	// penalty is failures, plus one if the message has probably failed on an earlier leader. A lane with a penalty
	// counts as a retry.
	penalty int
}

// lead runs a scheduler until ctx ends with the node's leadership. It returns once all deliveries have returned or are stuck.
func (w *worker) lead(ctx context.Context, _ uint64) error {
	s := &scheduler{
		worker: w, lanes: map[string]*lane{}, added: make(chan struct{}, 1), done: make(chan *lane), due: make(chan *lane),
		succeeded: make(chan *lane), slots: newSlots(w.Concurrency),
	}
	s.retries = newRetryQueue()
	ctx, cancel := context.WithCancel(ctx)
	defer s.stop()
	defer cancel()
	s.tasks.Go(func() { s.watchMessages(ctx) })
	s.wake() // even an empty outbox needs a first scan
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.added:
		case l := <-s.succeeded:
			s.slots.release(l, true)
		case l := <-s.done:
			s.finish(ctx, l)
		case l := <-s.due:
			s.requeue(l)
		}
		s.drainReady(ctx)
		// The function always returns true, so this is a read. Unlike a stale read, Wait sees the receipts that this
		// node has committed, so a delivered message is not started again.
		err := w.wait(ctx, func(v view) bool {
			s.scan(v)
			if s.node.Machine.PauseID() == "" {
				s.startDeliveries(ctx, v)
			}
			return true
		})
		if err != nil {
			return err
		}
	}
}

// drainReady takes in all other lanes that are ready, without blocking, so that they share one read of the state.
func (s *scheduler) drainReady(ctx context.Context) {
	for {
		select {
		case l := <-s.succeeded:
			s.slots.release(l, true)
		case l := <-s.done:
			s.finish(ctx, l)
		case l := <-s.due:
			s.requeue(l)
		default:
			return
		}
	}
}

// stop waits for the scheduler's goroutines, whose context must have ended, and stops its timers. It leaves stuck deliveries
// behind, so that they hold up only their own keys in the next epoch.
func (s *scheduler) stop() {
	returned := make(chan struct{})
	s.epochs.Go(func() {
		s.tasks.Wait()
		close(returned)
	})
	select {
	case <-returned:
	case <-time.After(stuckAfter):
	}
	for _, l := range s.lanes {
		if l.backoffTimer != nil {
			l.backoffTimer.Stop()
		}
	}
	s.metrics.failing.Set(0)
}

// wake makes lead read the state again. It never blocks, and may be called from any goroutine.
func (s *scheduler) wake() {
	select {
	case s.added <- struct{}{}:
	default:
	}
}

// watchMessages wakes the scheduler whenever messages are added, the outbox is reset, or the cluster resumes. It runs on its own
// goroutine.
func (s *scheduler) watchMessages(ctx context.Context) {
	var seen, end position
	var seenPause, pause string
	changed := func(v view) bool {
		end, pause = v.end(), s.node.Machine.PauseID()
		return end != seen || pause != seenPause
	}
	for ctx.Err() == nil {
		if s.wait(ctx, changed) != nil { // a node that differs may answer again while it still leads
			retry.Sleep(ctx, 100*time.Millisecond)
			continue
		}
		seen, seenPause = end, pause
		s.wake()
	}
}

// scan creates lanes for the keys of the messages that it has not seen yet. After maxBatch messages, it leaves the rest
// for the next read.
func (s *scheduler) scan(v view) {
	end := v.end()
	if s.inherited == nil {
		s.inherited = &end
	}
	if end.series != s.scanned.series { // the numbers have started again
		s.scanned = position{series: end.series}
		s.releaseRemoved(v)
	}
	from, count := s.scanned.number, uint64(0)
	s.scanned.number = end.number
	for m := range v.after(from) {
		if count == maxBatch {
			s.scanned.number = m.number - 1
			s.wake()
			break
		}
		count++
		switch l := s.lanes[m.key]; {
		case l == nil:
			s.addLane(m)
		case l.failures == 0 && !s.isInherited(m) && s.retries.remove(l):
			// The key has not been tried here. Its new message moves it ahead of the other retries, but not of fresh lanes.
			s.lanesCreated++
			l.serial = s.lanesCreated
			s.retries.restore(l)
		}
	}
	if s.scanned.number-from > count { // a number without a message may come from Outbox.Drop
		s.releaseRemoved(v)
	}
}

// releaseRemoved ends the wait of the lanes whose messages apply has removed.
func (s *scheduler) releaseRemoved(v view) {
	for _, l := range s.lanes {
		l.removed = v.firstID(l.key) != l.messageID
		if l.removed && ((l.backoffTimer != nil && l.backoffTimer.Stop()) || s.retries.remove(l)) {
			s.requeue(l)
		}
	}
}

// requeue queues a lane that has waited. It counts as a retry, unless its message is gone or has not been tried.
func (s *scheduler) requeue(l *lane) {
	if l.removed || l.penalty == 0 {
		s.clearFailures(l)
		s.fresh = append(s.fresh, l)
	} else {
		s.retries.push(l)
	}
}

// isInherited reports whether a message is from before this epoch.
func (s *scheduler) isInherited(m header) bool {
	return s.scanned.series == s.inherited.series && m.number <= s.inherited.number
}

// addLane creates and queues the lane for the key of a message. A message from before this
// epoch may have been tried by an earlier leader. It starts as a retry, so that a backlog of such messages does not
// hold up new ones.
func (s *scheduler) addLane(first header) {
	s.lanesCreated++
	l := &lane{key: first.key, messageID: first.id, serial: s.lanesCreated}
	s.lanes[l.key] = l
	if s.isInherited(first) {
		l.penalty = 1
		s.retries.push(l)
	} else {
		s.fresh = append(s.fresh, l)
	}
}

// startDeliveries starts as many deliveries as Concurrency allows, and drops the lanes whose keys have no messages left.
func (s *scheduler) startDeliveries(ctx context.Context, v view) {
	for range maxBatch {
		l := s.popLane()
		if l == nil || ctx.Err() != nil {
			return
		}
		d, ok := v.first(l.key)
		// The failures belong to one message. That message may be gone although its delivery failed here, if an
		// earlier leader's receipt for it has been committed.
		if d.id != l.messageID {
			s.clearFailures(l)
		}
		if !ok {
			delete(s.lanes, l.key)
			continue
		}
		l.messageID, l.removed = d.id, false
		l.isDelivered = false
		s.slots.take(l)
		s.tasks.Go(func() {
			l.attempt, l.err = s.send(ctx, d, l.penalty > 0, func() {
				l.isDelivered = true
				sendLane(ctx, l, s.succeeded)
			})
			sendLane(ctx, l, s.done)
		})
	}
	s.wake()
}

// popLane removes the next lane to run from its queue, or returns nil if none may start. It alternates between retries and
// fresh lanes.
func (s *scheduler) popLane() (l *lane) {
	mayStartFresh := len(s.fresh) > 0 && s.slots.mayStart(false)
	switch {
	case s.retries.len() > 0 && s.slots.mayStart(true) && (!mayStartFresh || !s.retriedLast):
		l = s.retries.pop()
		s.retriedLast = true
	case mayStartFresh:
		l, s.fresh = s.fresh[0], s.fresh[1:]
		s.retriedLast = false
	}
	return l
}

// finish handles the end of a lane's delivery. After a success, the lane is queued for its next message. After a
// failure, it waits for its backoff.
func (s *scheduler) finish(ctx context.Context, l *lane) {
	s.slots.uncommitted--
	if !l.isDelivered {
		s.slots.release(l, false)
	}
	if l.err == nil {
		s.metrics.delivered.Inc()
		s.clearFailures(l)
		s.fresh = append(s.fresh, l)
		return
	}
	if ctx.Err() != nil { // leadership has ended, so the failure is not the message's
		return
	}
	if l.removed || errors.Is(l.err, errNoCall) {
		s.requeue(l)
		return
	}
	if l.failures == 0 {
		s.metrics.failing.Inc()
	}
	l.failures++
	l.penalty++
	if !errors.Is(l.err, errWaits) {
		s.metrics.failures.Inc()
		s.warn("outbox: a delivery failed, and will be repeated", "key", l.key, "id", l.messageID, "attempt", l.attempt, "error", l.err)
	}
	l.backoffTimer = time.AfterFunc(s.backoff(l.failures), func() { sendLane(ctx, l, s.due) })
}

// clearFailures resets a lane whose message is gone.
func (s *scheduler) clearFailures(l *lane) {
	if l.failures > 0 {
		s.metrics.failing.Dec()
	}
	l.failures, l.penalty = 0, 0
}

// sendLane sends l on a channel of the scheduler, unless ctx ends first.
func sendLane(ctx context.Context, l *lane, to chan<- *lane) {
	select {
	case to <- l:
	case <-ctx.Done():
	}
}
