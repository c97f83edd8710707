package rest

import (
	"cmp"
	"sort"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// eventTypes maps the kinds of changes in the feed to the event types of the API.
var eventTypes = map[fsm.ChangeKind]string{
	fsm.ChangeDriver: api.EventDriver, fsm.ChangeFramework: api.EventFramework,
	fsm.ChangePolicy: api.EventPolicy, fsm.ChangeNode: api.EventNode,
	fsm.ChangeApp: api.EventApp, fsm.ChangeExecutor: api.EventExecutor,
	fsm.ChangeJournal: api.EventCluster, fsm.ChangeSchedule: api.EventSchedule,
	fsm.ChangeQuota: api.EventPolicy,
}

// A write to a connection costs more than the events in it. So the more readers there are, the longer each one collects
// events between writes: batchDelayPerReader for each other reader, up to maxBatchDelay.
const (
	batchDelayPerReader = 500 * time.Microsecond
	maxBatchDelay       = 50 * time.Millisecond
)

// streamEvents handles GET /v1/events with a stream of server-sent events. An event's
// id is the number of its change, which is the same on every node, so a reader
// whose node goes away can continue on another one.
func (x *exchange) streamEvents() {
	release, f := x.acquireStream(x.srv.eventStreams, "event streams")
	if f != nil {
		x.fail(f)
		return
	}
	defer release()
	feed := x.srv.service.Feed()
	next, f := x.firstChange(feed)
	if f != nil {
		x.fail(f)
		return
	}
	v := &clusterView{x: x, replaying: next < feed.Next()}
	st := x.newEventStream(feed, v)
	st.next, st.check = next, v.check
	st.pause = func() time.Duration {
		return min(time.Duration(x.srv.eventStreams.InUse()-1)*batchDelayPerReader, maxBatchDelay)
	}
	if st.Open() == nil {
		_ = st.Run(x.r.Context()) // an error means that the reader is gone
	}
}

// newEventStream returns a stream that shows changes through v and writes to the response. It sends nothing yet. The
// stream checks the client's credentials again at each heartbeat and, if a queue is private, before each batch.
func (x *exchange) newEventStream(changes sseSource, v sseView) *sseStream {
	return &sseStream{
		w: x.w, feed: changes, view: v,
		beforeWrite: x.beginWrite,
		allowed:     func() bool { return x.reauthenticate() == nil },
		heartbeat:   x.srv.cfg.Limits.EventHeartbeat,
		stopping:    x.srv.stopping,
		check:       func() bool { _, f := x.recheck(); return f == nil },
	}
}

// firstChange returns the number of the first change to send. Without a position in the request, that is the next
// change to occur. The position 0 asks for all changes that the feed still has.
func (x *exchange) firstChange(feed *fsm.Feed) (uint64, *failure) {
	next, given, f := x.streamPosition()
	if f != nil {
		return 0, f
	}
	if !given {
		next = feed.Next()
	} else if first := oldestChange(feed); next == 1 && first < feed.Next() { // next is 1 for the position 0
		next = first
	}
	return next, nil
}

// oldestChange returns the number of the oldest change that the feed still has, or else of the next one. The feed
// doesn't expose that number, so this is a binary search for the first change that is not lost.
func oldestChange(feed *fsm.Feed) uint64 {
	return uint64(sort.Search(int(feed.Next()), func(n int) bool {
		_, lost, _ := feed.Since(uint64(n), 1)
		return !lost
	}))
}

// clusterView is the sseView of GET /v1/events. It shows every change that the reader may see.
type clusterView struct {
	x          *exchange
	seen       *fsm.View // decides what the current batch shows; nil if it shows everything
	replaying  bool      // the stream has begun in the past, and has yet to catch up
	lastHidden uint64    // the number of the latest change if that was hidden, or 0
}

// check finds out what the reader may see of the next batch.
func (v *clusterView) check() bool {
	var f *failure
	v.seen, f = v.x.recheck()
	return f == nil
}

// Reset skips to the end of the feed, and tells the reader that it has missed changes.
func (v *clusterView) Reset(st *sseStream) {
	v.lastHidden = 0
	st.next = st.feed.Next()
	st.Append(st.next-1, api.EventReset, api.Event{Type: api.EventReset, Change: st.next - 1})
}

// Show appends the event for c, which is encoded only once for all readers. Of a hidden change, it appends only the
// number, so that the reader's position does not drop out of the feed.
func (v *clusterView) Show(st *sseStream, c *fsm.Change) {
	if v.seen != nil && !v.seen.ShowsChange(c) {
		st.AppendHeartbeat(c.Number)
		v.lastHidden = c.Number
		return
	}
	v.lastHidden = 0
	st.AppendEncoded(c.Number, v.x.srv.encodedEvents.Get(c, func(c *fsm.Change) []byte {
		e := eventOf(c, v.x.redactor())
		return encodeSSE(e.Type, e)
	}))
}

// Idle appends an event if a replay has ended with a hidden change. A client that reads up to the Change of a list, as
// 'events DRIVER-ID' does in all releases, would otherwise keep waiting for it.
func (v *clusterView) Idle(st *sseStream) {
	if v.replaying && v.lastHidden != 0 {
		e := api.Event{Type: api.EventCluster, Change: v.lastHidden, At: query.Time(time.Now().UnixMilli()), Event: "changes hidden"}
		st.Append(e.Change, e.Type, e)
	}
	v.replaying, v.seen = false, nil
}

// Tick is never called, because the stream has no ticks.
func (*clusterView) Tick(*sseStream) {}

// Beat appends a heartbeat. It also ends the stream if this node knows no leader: the node may be cut off, and the
// reader should switch to a more current one.
func (v *clusterView) Beat(st *sseStream) {
	st.AppendHeartbeat(sseNoID)
	st.done = v.x.srv.service.Leader() == ""
}

// eventOf converts a change to its API form, with secrets redacted.
func eventOf(c *fsm.Change, r query.Redactor) api.Event {
	e := api.Event{
		Type: eventTypes[c.Kind], Change: c.Number, Index: c.Index, At: query.Time(c.TimeMs), ID: c.ID,
		Event: c.Event, From: c.From, To: c.To, TaskID: c.TaskID, Reason: query.Redact(c.Reason),
	}
	if c.Driver != nil {
		s := query.Summary(c.Driver, r)
		e.Driver, e.Reason = &s, cmp.Or(e.Reason, s.Reason)
	}
	return e
}
