package agent

import (
	"container/list"
	"context"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/executor"
)

// outbox holds the status updates that the agent has not acknowledged. An update starts in the unsent list, and moves
// to the sent list when the agent accepts the call or when a SUBSCRIBE includes the update. There it is resent at
// growing intervals until the acknowledgement removes it. Both lists are in the order in which the updates were queued,
// and every sent update is older than every unsent one.
//
// An outbox is safe for concurrent use.
type outbox struct {
	maxCount, maxBytes int // limits on len(byUUID) and on bytes

	// mu guards the fields below, and the mutable fields of each pendingUpdate.
	mu     sync.Mutex
	sent   *list.List               // elements are *pendingUpdate
	unsent *list.List               // elements are *pendingUpdate
	byUUID map[string]*list.Element // the elements of both lists
	bytes  int                      // total size of the updates
	closed bool                     // Client.Run has returned
	wake   chan struct{}            // capacity 1; tells the sender that an update was added; needs no lock
	freed  chan struct{}            // closed and replaced when an update is acknowledged or the outbox is closed
}

// pendingUpdate is a status update in the outbox. Its status and size never change.
type pendingUpdate struct {
	status        mesos.TaskStatus
	size          int           // the size of the encoded status, in bytes
	list          *list.List    // the list that contains the update: sent or unsent
	retryAt       time.Time     // when to resend an update that was sent
	retryInterval time.Duration // the delay that led to retryAt; doubles with each resend
}

func newOutbox(maxCount, maxBytes int) *outbox {
	return &outbox{
		maxCount: maxCount, maxBytes: maxBytes, sent: list.New(), unsent: list.New(),
		byUUID: map[string]*list.Element{}, wake: make(chan struct{}, 1), freed: make(chan struct{}),
	}
}

// add queues an update of the given encoded size, and waits while the outbox is full. An empty outbox accepts an update
// of any size, which could otherwise never be sent. add returns ErrDone if the outbox is closed, and ctx.Err() if ctx
// ends first.
func (o *outbox) add(ctx context.Context, s mesos.TaskStatus, size int) error {
	for {
		o.mu.Lock()
		switch {
		case o.closed:
			o.mu.Unlock()
			return ErrDone
		case len(o.byUUID) == 0, len(o.byUUID) < o.maxCount && o.bytes+size <= o.maxBytes:
			u := &pendingUpdate{status: s, size: size, list: o.unsent}
			o.byUUID[string(s.UUID)] = o.unsent.PushBack(u)
			o.bytes += size
			o.mu.Unlock()
			select {
			case o.wake <- struct{}{}:
			default:
			}
			return nil
		}
		freed := o.freed
		o.mu.Unlock()
		select {
		case <-freed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// acknowledge removes the update with the given UUID, if the outbox still has it.
func (o *outbox) acknowledge(uuid []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if e, ok := o.byUUID[string(uuid)]; ok {
		u := e.Value.(*pendingUpdate)
		delete(o.byUUID, string(uuid))
		u.list.Remove(e)
		o.bytes -= u.size
		o.wakeWaiters()
	}
}

// wakeWaiters wakes all goroutines that wait in add or flush. The caller must hold o.mu.
func (o *outbox) wakeWaiters() {
	close(o.freed)
	o.freed = make(chan struct{})
}

// takeForSubscribe returns all updates, oldest first, for inclusion in a SUBSCRIBE. They stay in the outbox as sent
// updates that are due again after retryInterval.
func (o *outbox) takeForSubscribe(retryInterval time.Duration) (updates []executor.Call_Update) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for e := o.unsent.Front(); e != nil; e = o.unsent.Front() {
		o.markSent(e, retryInterval)
	}
	for e := o.sent.Front(); e != nil; e = e.Next() {
		u := e.Value.(*pendingUpdate)
		u.retryAt, u.retryInterval = time.Now().Add(retryInterval), retryInterval
		updates = append(updates, executor.Call_Update{Status: u.status})
	}
	return updates
}

// markSent moves e from the unsent list to the end of the sent list, and schedules its first resend. The caller must
// hold o.mu.
func (o *outbox) markSent(e *list.Element, retryInterval time.Duration) {
	u := o.unsent.Remove(e).(*pendingUpdate)
	u.list = o.sent
	u.retryAt, u.retryInterval = time.Now().Add(retryInterval), retryInterval
	o.byUUID[string(u.status.UUID)] = o.sent.PushBack(u)
}

// next returns the update to send now: the oldest unsent one, or else the oldest one that is due to be resent. If there
// is none, it returns how long the caller should wait, unless wake fires first.
func (o *outbox) next() (u *pendingUpdate, wait time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if e := o.unsent.Front(); e != nil {
		return e.Value.(*pendingUpdate), 0
	}
	wait = time.Hour // arbitrary, because wake reports new updates
	for e := o.sent.Front(); e != nil; e = e.Next() {
		u := e.Value.(*pendingUpdate)
		left := time.Until(u.retryAt)
		if left <= 0 {
			return u, 0
		}
		wait = min(wait, left)
	}
	return nil, wait
}

// markAccepted records that the agent has accepted an update, and schedules a resend
// in case no acknowledgement follows.
func (o *outbox) markAccepted(u *pendingUpdate, retryInterval time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	e, ok := o.byUUID[string(u.status.UUID)]
	switch {
	case !ok: // acknowledged meanwhile
	case u.list == o.unsent:
		o.markSent(e, retryInterval)
	default:
		u.retryInterval = min(2*u.retryInterval, maxRetryInterval)
		u.retryAt = time.Now().Add(u.retryInterval)
	}
}

// flush waits until the outbox is empty. It returns ErrDone if the outbox is closed first, and ctx.Err() if ctx ends
// first. For an empty outbox, it returns nil even if ctx has already ended.
func (o *outbox) flush(ctx context.Context) error {
	for {
		o.mu.Lock()
		empty, closed := len(o.byUUID) == 0, o.closed
		freed := o.freed
		o.mu.Unlock()
		switch {
		case empty:
			return nil
		case closed:
			return ErrDone
		}
		select {
		case <-freed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// close makes add fail from now on, and wakes the goroutines that wait in add or flush.
func (o *outbox) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	o.wakeWaiters()
}
