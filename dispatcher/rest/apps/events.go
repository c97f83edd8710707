package apps

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/sse"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// Events handles GET /v1/apps/{id}/events. It sends the live executors, and then all changes until the
// application has ended.
func (s *Service) Events(x Exchange) error {
	c, err := x.BeginRead()
	if err != nil {
		return err
	}
	v := &appView{s: s, x: x, id: x.ID(), opened: time.Now()}
	v.sub = s.router.subscribe(v.id) // before anything is read, so that nothing is missed
	defer v.sub.close()
	st, leave, err := x.Stream(v.sub, v)
	if err != nil {
		return err
	}
	defer leave()
	if err := v.begin(st, c); err != nil {
		return err
	}
	x.Leave()
	st.Every = min(max(v.timeout/8, 50*time.Millisecond), 5*time.Second)
	v.Tick(st)
	if err = st.Flush(); err == nil {
		err = st.Run(x.Context())
	}
	if v.driver && (err != nil || x.Context().Err() != nil) {
		s.heartbeats.recordDisconnect(v.id)
	}
	return nil
}

// appView is the sse.View for one application's event stream.
type appView struct {
	s       *Service
	x       Exchange
	id      string
	sub     *subscription
	driver  bool          // the reader is the driver
	status  api.AppStatus // the latest status sent
	timeout time.Duration // the driver's failover timeout
	opened  time.Time
	led     time.Time // when a leader was last known
	checked bool      // Idle has checked whether the application had already ended
	over    uint64    // the next change at the time it was first seen to have ended
}

// begin determines the starting position and opens the stream there.
func (v *appView) begin(st *sse.Stream, c dispatcher.Consistency) error {
	next, given, err := v.x.Position()
	if err != nil {
		return err
	}
	if given {
		c = dispatcher.Stale // the stream will deliver any later changes
	}
	now, status, err := v.readStatus(c)
	if given && refusedWith(err, fsm.CodeNotFound) { // this node may lag behind
		now, status, err = v.readStatus(dispatcher.Linearizable)
	}
	if err != nil {
		return err
	}
	v.status, v.timeout = status, timeoutOrDefault(timeoutOf(status.FailoverTimeoutMs))
	a, _ := now.App(v.id)
	v.driver = v.x.FromDriver(a)
	if given {
		st.Next = next
		_ = st.Open() // the stream stores any error
		return nil
	}
	st.Next = now.NextChange()
	_ = st.Open()
	v.snapshot(st, now, status, false)
	return nil
}

// readStatus returns the application's status and the view that it was read from.
func (v *appView) readStatus(c dispatcher.Consistency) (now *fsm.View, status api.AppStatus, err error) {
	if now, err = v.s.node.View(v.x.Context(), c); err == nil {
		status, err = v.s.host.App(now, v.id)
	}
	return now, status, err
}

// snapshot sends the application's current state: its executors, then the application itself. Only that last
// event has an id.
func (v *appView) snapshot(st *sse.Stream, now *fsm.View, status api.AppStatus, all bool) {
	st.Next = now.NextChange()
	list, _ := v.s.host.Executors(now, v.id) // the application exists in this view
	for i := range list.Executors {
		e := &list.Executors[i]
		if !all && e.EndedAt != nil {
			continue
		}
		st.Append(sse.NoID, api.EventExecutor, api.AppEvent{
			Type: api.EventExecutor, Change: list.Change, Event: api.AppEventSnapshot, To: e.State, Reason: e.Reason, Executor: e,
		})
	}
	v.now(st, list.Change, status)
}

// now sends the application's status after a change.
func (v *appView) now(st *sse.Stream, change uint64, status api.AppStatus) {
	st.Append(change, api.EventApp, api.AppEvent{
		Type: api.EventApp, Change: change, Event: api.AppEventSnapshot, Reason: status.Reason, App: &status,
	})
}

// Show appends what the driver should know of a change.
func (v *appView) Show(st *sse.Stream, c *fsm.Change) {
	if c.Kind == fsm.ChangeNode { // the driver may need the address
		if _, status, err := v.readStatus(dispatcher.Stale); err == nil {
			v.now(st, c.Number, status)
		}
		return
	}
	if !concernsApp(c, v.id) {
		return
	}
	e := v.s.encoded.Get(c, v.s.encode)
	if e.app != nil && time.Since(e.at) > statusSharedFor {
		e = v.s.encode(c)
	}
	if e.text == nil {
		return
	}
	if e.app != nil {
		st.Done = e.app.Over()
		if v.status = *e.app; v.status.DriverAway() {
			v.recordHeartbeat()
		}
	}
	st.AppendEncoded(c.Number, e.text)
}

// statusSharedFor is how long readers share an application's status, which has the current leader and counts.
const statusSharedFor = 100 * time.Millisecond

// encodedEvent is a change as all readers of its application see it.
type encodedEvent struct {
	text []byte         // nil if it is not shown
	app  *api.AppStatus // nil if it concerns an executor
	at   time.Time
}

func (s *Service) encode(c *fsm.Change) encodedEvent {
	e, shown := s.host.Event(c)
	if !shown {
		return encodedEvent{}
	}
	return encodedEvent{sse.Encode(e.Type, e), e.App, time.Now()}
}

// Reset sends a new snapshot. It includes finished executors, so that the reader learns about any terminations
// that it missed.
func (v *appView) Reset(st *sse.Stream) {
	now, status, err := v.readStatus(dispatcher.Stale)
	if err != nil { // the application was deleted; the reader finds out when it reconnects
		st.Done = true
		return
	}
	st.Append(sse.NoID, api.EventReset, api.AppEvent{Type: api.EventReset, Change: now.NextChange() - 1})
	v.snapshot(st, now, status, true)
	v.checked, v.over = false, 0
}

// Beat sends a heartbeat that advances the reader's position. Otherwise, the position of a quiet application in
// a busy cluster would drop out of the feed.
func (v *appView) Beat(st *sse.Stream) {
	st.AppendHeartbeat(st.Next - 1)
}

// Idle ends the stream if the application had ended before the stream began.
func (v *appView) Idle(st *sse.Stream) {
	st.Next = v.sub.position(st.Next)
	if v.checked {
		return
	}
	now, status, err := v.readStatus(dispatcher.Stale)
	if err != nil || !status.Over() {
		v.checked = true
		return
	}
	if v.over == 0 {
		v.over = now.NextChange()
	}
	if st.Next < v.over {
		return // the change that ended it may not have reached this stream yet
	}
	v.now(st, st.Next-1, status)
	st.Done = true
}

// Tick records a driver heartbeat. If this node is cut off from the cluster, it ends the stream, so that the
// driver can switch to another node before its failover timeout expires.
func (v *appView) Tick(st *sse.Stream) {
	now := time.Now()
	if v.s.node.Leader() != "" || v.led.IsZero() {
		v.led = now
	}
	if now.Sub(v.led) > min(v.timeout/4, 5*time.Second) {
		st.Done = true
		return
	}
	if !v.driver {
		return
	}
	v.recordHeartbeat()
	lastCommitted := v.s.heartbeats.lastCommitted(v.id)
	if lastCommitted.Before(v.opened) {
		lastCommitted = v.opened
	}
	st.Done = st.Done || now.Sub(lastCommitted) > v.timeout/2
}

// recordHeartbeat counts the open stream as a heartbeat.
func (v *appView) recordHeartbeat() {
	if v.driver {
		v.s.heartbeats.record(&v.status)
	}
}
