package rest

import (
	"cmp"
	"net/http"
	"sort"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/sse"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

var changeTypes = map[fsm.ChangeKind]string{
	fsm.ChangeDriver: api.EventDriver, fsm.ChangeFramework: api.EventFramework,
	fsm.ChangePolicy: api.EventPolicy, fsm.ChangeNode: api.EventNode,
	fsm.ChangeApp: api.EventApp, fsm.ChangeExecutor: api.EventExecutor,
	fsm.ChangeJournal: api.EventCluster, fsm.ChangeSchedule: api.EventSchedule,
	fsm.ChangeQuota: api.EventPolicy,
}

// A write costs more than the events in it. So the more readers there are, the longer each waits between writes.
const (
	pausePerReader = 500 * time.Microsecond
	maxPause       = 50 * time.Millisecond
)

// events handles GET /v1/events with a stream of server-sent events. An event's
// id is the number of its change, which is the same on every node, so a reader
// whose node goes away can continue on another one.
func (x *exchange) events() {
	release, f := x.acquireStream(x.s.streams, "event streams")
	if f != nil {
		x.fail(f)
		return
	}
	defer release()
	feed := x.s.service.Feed()
	next, f := x.firstChange(feed)
	if f != nil {
		x.fail(f)
		return
	}
	st := x.stream(feed, clusterView{x.s.service, &x.s.encoded})
	st.Next = next
	st.Pause = func() time.Duration { return min(time.Duration(x.s.streams.count()-1)*pausePerReader, maxPause) }
	if st.Open() == nil {
		_ = st.Run(x.r.Context()) // an error means that the reader is gone
	}
}

// stream returns an event stream as the response.
func (x *exchange) stream(changes sse.Source, v sse.View) *sse.Stream {
	response := sse.Response{
		ResponseWriter: x.w,
		BeforeWrite:    func() { x.status = http.StatusOK; x.setWriteDeadline() },
		Allowed:        func() bool { return x.reauthenticate() == nil },
		Heartbeat:      x.s.cfg.Limits.EventHeartbeat, Stopping: x.s.stopping,
	}
	return &sse.Stream{Response: response, Feed: changes, View: v}
}

// firstChange returns the number of the first change to send.
func (x *exchange) firstChange(feed *fsm.Feed) (uint64, *failure) {
	next, given, err := sse.Position(x.r)
	if err != nil {
		return 0, badRequest("%s", err)
	}
	if !given {
		next = feed.Next()
	} else if first := oldest(feed); next == 1 && first < feed.Next() {
		next = first
	}
	return next, nil
}

// oldest returns the number of the oldest change that is kept, or else of the next one.
func oldest(feed *fsm.Feed) uint64 {
	return uint64(sort.Search(int(feed.Next()), func(n int) bool {
		_, lost, _ := feed.Since(uint64(n), 1)
		return !lost
	}))
}

// clusterView is the view of the feed for GET /v1/events.
type clusterView struct {
	service *service
	encoded *sse.Shared[[]byte]
}

func (clusterView) Reset(st *sse.Stream) {
	st.Next = st.Feed.Next()
	st.Append(st.Next-1, api.EventReset, api.Event{Type: api.EventReset, Change: st.Next - 1})
}

func (v clusterView) Show(st *sse.Stream, c *fsm.Change) {
	st.AppendEncoded(c.Number, v.encoded.Get(c, func(c *fsm.Change) []byte {
		e := event(c, dispatcher.SpecRedactor(v.service.Redaction()))
		return sse.Encode(e.Type, e)
	}))
}

func (clusterView) Idle(*sse.Stream) {}

func (clusterView) Tick(*sse.Stream) {}

// Beat also ends the stream if this node is cut off, so that the reader switches to a more current node.
func (v clusterView) Beat(st *sse.Stream) {
	st.AppendHeartbeat(sse.NoID)
	st.Done = v.service.Leader() == ""
}

func event(c *fsm.Change, r query.Redactor) api.Event {
	e := api.Event{
		Type: changeTypes[c.Kind], Change: c.Number, Index: c.Index, At: query.Time(c.TimeMs), ID: c.ID,
		Event: c.Event, From: c.From, To: c.To, TaskID: c.TaskID, Reason: query.Redact(c.Reason),
	}
	if c.Driver != nil {
		s := query.Summary(c.Driver, r)
		e.Driver, e.Reason = &s, cmp.Or(e.Reason, s.Reason)
	}
	return e
}
