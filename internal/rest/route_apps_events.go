package rest

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
)

// An application's event stream starts with a snapshot, unless the reader resumes it, and then shows the changes of the
// application and its executors. If the reader is the application's driver, the open stream also counts as its
// heartbeat. So a node that is cut off, or can't commit heartbeats, must end the stream in time for the driver to reach
// another node.

// streamAppEvents handles GET /v1/apps/{id}/events. It sends the live executors, and then all changes until the
// application has ended.
func (x *exchange) streamAppEvents() error {
	c, f := x.admitRead()
	if f != nil {
		return f
	}
	v := &appView{x: x, id: x.target, openedAt: time.Now()}
	v.sub = x.srv.appRouter.subscribe(v.id) // before anything is read, so that nothing is missed
	defer v.sub.close()
	release, f := x.acquireStream(x.srv.appStreams, "event streams of applications")
	if f != nil {
		return f
	}
	defer release()
	st := x.newEventStream(v.sub, v)
	if err := v.begin(st, c); err != nil {
		return err
	}
	x.releaseSlot() // the stream has a slot of its own
	// Tick several times per failover timeout, because each tick checks fractions of it.
	const minTick, maxTick = 50 * time.Millisecond, 5 * time.Second
	st.tickInterval = min(max(v.failoverTimeout/8, minTick), maxTick)
	v.Tick(st)
	err := st.Flush()
	if err == nil {
		err = st.Run(x.r.Context())
	}
	// The driver is away only if it has gone itself, and not if this node has ended the stream.
	if v.isDriver && (err != nil || x.r.Context().Err() != nil) {
		x.srv.heartbeats.recordDisconnect(v.id)
	}
	return nil
}

// appView is the sseView of one application's event stream. Only the stream's goroutine uses it.
type appView struct {
	x               *exchange
	id              string // the application's ID
	sub             *subscription
	queue           string        // the application's queue when the stream began
	replayEnd       uint64        // the first change after the stream began
	isDriver        bool          // the reader is the driver
	status          api.AppStatus // the latest status sent
	failoverTimeout time.Duration // the driver's failover timeout
	openedAt        time.Time     // when the request arrived
	leaderSeenAt    time.Time     // when this node last knew a leader
	endChecked      bool          // Idle has found that the application had not ended, or could not read it
	endPosition     uint64        // the view's NextChange when Idle first saw that the application had ended, or 0
}

// begin opens the stream at the position that the reader asks for. Without one, it starts at the current state and
// appends a snapshot. It returns an error only before the response has begun.
func (v *appView) begin(st *sseStream, c dispatcher.Consistency) error {
	next, resuming, f := v.x.streamPosition()
	if f != nil {
		return f
	}
	if resuming {
		c = dispatcher.Stale // the stream will deliver any later changes
	}
	view, status, err := v.readStatus(c)
	if resuming && isRefusal(err, fsm.CodeNotFound) { // this node may lag behind
		view, status, err = v.readStatus(dispatcher.Linearizable)
	}
	if err != nil {
		return err
	}
	v.status, v.failoverTimeout = status, failoverTimeoutOf(&status)
	a, _ := view.App(v.id) // readStatus has found it
	v.isDriver = v.x.isDriverOf(a)
	v.queue, v.replayEnd = a.Owner.GetQueue(), view.NextChange()
	if resuming {
		st.next = next
		_ = st.Open() // the stream stores any error
		return nil
	}
	st.next = view.NextChange()
	_ = st.Open()
	const includeEnded = false
	v.appendSnapshot(st, view, status, includeEnded)
	return nil
}

// readStatus returns the application's status and the view that it was read from.
func (v *appView) readStatus(c dispatcher.Consistency) (view *fsm.View, status api.AppStatus, err error) {
	if view, err = v.x.srv.service.View(v.x.r.Context(), c); err == nil {
		status, err = v.x.srv.apps.App(view, v.id)
	}
	return view, status, err
}

// appendSnapshot appends the state in view: an event for each executor, and then one for the application. Executors
// that have ended are left out unless includeEnded is set. Only the last event has an id, so a reader that disconnects
// earlier gets the whole snapshot again.
func (v *appView) appendSnapshot(st *sseStream, view *fsm.View, status api.AppStatus, includeEnded bool) {
	st.next = view.NextChange()
	list, _ := v.x.srv.apps.Executors(view, v.id) // the application exists in this view
	for i := range list.Executors {
		e := &list.Executors[i]
		if !includeEnded && e.EndedAt != nil {
			continue
		}
		st.Append(sseNoID, api.EventExecutor, api.AppEvent{
			Type: api.EventExecutor, Change: list.Change, Event: api.AppEventSnapshot, To: e.State, Reason: e.Reason, Executor: e,
		})
	}
	v.appendStatus(st, list.Change, status)
}

// appendStatus appends a snapshot event with the application's status, as of the given change.
func (v *appView) appendStatus(st *sseStream, change uint64, status api.AppStatus) {
	st.Append(change, api.EventApp, api.AppEvent{
		Type: api.EventApp, Change: change, Event: api.AppEventSnapshot, Reason: status.Reason, App: &status,
	})
}

// Show appends the event for a change of the application or of one of its executors, and ends the stream once the
// application has ended. A change of the cluster's members is shown as a new status, which lists their addresses.
func (v *appView) Show(st *sseStream, c *fsm.Change) {
	if c.Kind == fsm.ChangeNode {
		if _, status, err := v.readStatus(dispatcher.Stale); err == nil {
			v.appendStatus(st, c.Number, status)
		}
		return
	}
	// A deleted application may have had the same id, and have been in a private queue.
	ofPredecessor := c.Number < v.replayEnd && c.Queue != "" && c.Queue != v.queue
	if !concernsApp(c, v.id) || ofPredecessor {
		return
	}
	e := v.x.srv.encodedAppEvents.Get(c, v.x.srv.encodeAppEvent)
	if e.app != nil && time.Since(e.encodedAt) > sharedStatusTTL {
		e = v.x.srv.encodeAppEvent(c)
	}
	if e.text == nil {
		return
	}
	if e.app != nil {
		st.done = e.app.Over()
		v.status = *e.app
		if v.status.DriverAway() { // if the driver is this reader, it is back
			v.recordHeartbeat()
		}
	}
	st.AppendEncoded(c.Number, e.text)
}

// sharedStatusTTL is how long readers share an encoded event that contains an application's status. That status has the
// leader and the counts from when it was encoded, so it goes out of date.
const sharedStatusTTL = 100 * time.Millisecond

// encodedEvent is a change as all readers of its application see it.
type encodedEvent struct {
	text      []byte         // nil if the change is not shown
	app       *api.AppStatus // nil if the change concerns an executor
	encodedAt time.Time      // when it was encoded
}

// encodeAppEvent converts a change to the event that all readers of its application get.
func (s *Server) encodeAppEvent(c *fsm.Change) encodedEvent {
	e, shown := s.apps.Event(c)
	if !shown {
		return encodedEvent{}
	}
	return encodedEvent{encodeSSE(e.Type, e), e.App, time.Now()}
}

// Reset sends a new snapshot. It includes finished executors, so that the reader learns about any terminations
// that it missed.
func (v *appView) Reset(st *sseStream) {
	view, status, err := v.readStatus(dispatcher.Stale)
	if err != nil { // the application was deleted; the reader finds out when it reconnects
		st.done = true
		return
	}
	st.Append(sseNoID, api.EventReset, api.AppEvent{Type: api.EventReset, Change: view.NextChange() - 1})
	const includeEnded = true
	v.appendSnapshot(st, view, status, includeEnded)
	v.endChecked, v.endPosition = false, 0
}

// Beat sends a heartbeat that advances the reader's position. Otherwise, the position of a quiet application in
// a busy cluster would drop out of the feed.
func (v *appView) Beat(st *sseStream) {
	st.AppendHeartbeat(st.next - 1)
}

// Idle advances the stream past the changes of other applications. It also ends the stream if the application had ended
// before the stream's position, because no later change would end it.
func (v *appView) Idle(st *sseStream) {
	st.next = v.sub.position(st.next)
	if v.endChecked {
		return
	}
	view, status, err := v.readStatus(dispatcher.Stale)
	if err != nil || !status.Over() {
		v.endChecked = true
		return
	}
	if v.endPosition == 0 {
		v.endPosition = view.NextChange()
	}
	if st.next < v.endPosition {
		return // the change that ended the application may not have reached this stream yet
	}
	v.appendStatus(st, st.next-1, status)
	st.done = true
}

// Tick records a heartbeat if the reader is the driver. It ends the stream if this node has known no leader for a
// quarter of the failover timeout (at most five seconds), or has committed no heartbeat of the driver for half of it.
// The driver can then switch to another node before the timeout expires.
func (v *appView) Tick(st *sseStream) {
	now := time.Now()
	if v.x.srv.service.Leader() != "" || v.leaderSeenAt.IsZero() {
		v.leaderSeenAt = now
	}
	if now.Sub(v.leaderSeenAt) > min(v.failoverTimeout/4, 5*time.Second) {
		st.done = true
		return
	}
	if !v.isDriver {
		return
	}
	v.recordHeartbeat()
	lastCommitted := v.x.srv.heartbeats.lastCommitted(v.id)
	if lastCommitted.Before(v.openedAt) {
		lastCommitted = v.openedAt
	}
	st.done = st.done || now.Sub(lastCommitted) > v.failoverTimeout/2
}

// recordHeartbeat counts the open stream as a heartbeat, if the reader is the driver.
func (v *appView) recordHeartbeat() {
	if v.isDriver {
		v.x.srv.heartbeats.record(&v.status)
	}
}
