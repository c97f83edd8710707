package rest

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// This file sends the changes of the replicated state as server-sent events.
//
// An sseStream serves one reader. It reads changes from an sseSource, and an sseView decides which events they become. An
// event's id is the number of its change, which is the same on every node, so a reader can resume at any node.

const (
	// sseBatchSize is how many changes are read and written at a time.
	sseBatchSize = 256
	// catchUpTimeout is how long a reader that comes from a node ahead of this one waits for this node to catch up.
	// After that, its stream is reset.
	catchUpTimeout = 10 * time.Second
	// flushThreshold is the buffer size, in bytes, above which events are sent before the end of their batch.
	flushThreshold = 64 << 10
)

// sseView determines what a kind of stream shows. Its methods run in the stream's
// goroutine.
type sseView interface {
	// Show appends what the reader should see of a change.
	Show(st *sseStream, c *fsm.Change)
	// Reset tells the reader that it has missed changes, and sets st.next.
	Reset(st *sseStream)
	// Idle is called when the reader has received everything.
	Idle(st *sseStream)
	// Tick is called once per st.tickInterval.
	Tick(st *sseStream)
	// Beat appends a heartbeat.
	Beat(st *sseStream)
}

// sseSource provides a stream's changes: the whole feed or the relevant part of it. Its methods are like those of
// fsm.Feed.
type sseSource interface {
	Since(number uint64, limit int) (changes []fsm.Change, lost bool, wake <-chan struct{})
	Next() uint64
}

// sseStream sends changes to one reader. Set next, call Open, and then call Run. It is not safe for concurrent use.
type sseStream struct {
	w           http.ResponseWriter
	beforeWrite func()          // sets the time limit of the next write
	allowed     func() bool     // reports whether the reader may go on; asked at each heartbeat
	heartbeat   time.Duration   // the interval of heartbeats
	stopping    <-chan struct{} // closed when the server stops
	// check is called before the view is given changes or is reset, and ends the stream by returning false. Optional.
	check func() bool

	feed         sseSource
	view         sseView
	next         uint64        // the number of the next change to read
	tickInterval time.Duration // the interval of sseView.Tick; 0 disables ticks
	// pause returns how long to collect changes after a write that has caught up with the feed. Optional.
	pause func() time.Duration
	done  bool   // set by a view to end the stream after what it has appended
	buf   []byte // what has been appended since the last Flush
	err   error  // the first error of the connection; nothing is written after it
}

// streamPosition returns the number of the change after the last one that the reader has seen, from the Last-Event-ID
// header or else the parameter since. given is false if the request has neither.
func (x *exchange) streamPosition() (next uint64, given bool, f *failure) {
	text := cmp.Or(x.r.Header.Get("Last-Event-ID"), x.r.URL.Query().Get("since"))
	if text == "" {
		return 0, false, nil
	}
	n, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0, false, badRequest("Last-Event-ID and 'since' must be the numeric id of an event")
	}
	return n + 1, true, nil
}

// Open sends the header of the response, and a comment with the number of the first change. With that number, a client
// can resume a stream that breaks before its first event.
func (st *sseStream) Open() error {
	h := st.w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // keeps proxies from buffering events
	// The server's read timeout must not end the stream.
	_ = http.NewResponseController(st.w).SetReadDeadline(time.Time{})
	st.buf = append(st.buf, ": changes from "...)
	st.buf = append(strconv.AppendUint(st.buf, st.next, 10), "\n\n"...)
	return st.Flush()
}

// Run writes until the view ends the stream, the reader goes away or is too slow,
// or the server stops. It only returns errors of the connection.
func (st *sseStream) Run(ctx context.Context) error {
	heartbeat := time.NewTicker(st.heartbeat)
	defer heartbeat.Stop()
	var ticks <-chan time.Time
	if st.tickInterval > 0 {
		t := time.NewTicker(st.tickInterval)
		defer t.Stop()
		ticks = t.C
	}
	var catchUpDeadline <-chan time.Time // non-nil while waiting for this node to catch up with the reader
	for {
		var changes []fsm.Change
		var lost bool
		readerAhead, wake := st.isAhead()
		if !readerAhead {
			changes, lost, wake = st.feed.Since(st.next, sseBatchSize)
		}
		if (len(changes) > 0 || lost) && st.check != nil && !st.check() {
			return st.err
		}
		switch {
		case readerAhead:
			if catchUpDeadline == nil {
				catchUpDeadline = time.After(catchUpTimeout)
			}
		case lost:
			st.view.Reset(st)
		default:
			catchUpDeadline = nil
			st.show(changes)
			if len(changes) == 0 {
				st.view.Idle(st)
			}
		}
		busy := len(changes) > 0 || len(st.buf) > 0
		if st.Flush() != nil || st.done {
			return st.err
		}
		var paused <-chan time.Time
		if busy {
			// There may be more changes even if wake doesn't fire, so read again after a pause. After a full batch, the
			// reader is still behind, and there is no pause.
			var pause time.Duration
			if st.pause != nil && len(changes) < sseBatchSize {
				pause = st.pause()
			}
			wake, paused = nil, time.After(pause)
		}
		select {
		case <-paused:
		case <-wake:
		case <-ticks:
			st.view.Tick(st)
		case <-heartbeat.C:
			if !st.allowed() {
				return st.err
			}
			st.view.Beat(st)
		case <-catchUpDeadline:
			if st.check != nil && !st.check() {
				return st.err
			}
			if stillAhead, _ := st.isAhead(); stillAhead { // the node may have caught up at the same moment
				st.view.Reset(st)
			}
			catchUpDeadline = nil
		case <-ctx.Done():
			return st.err
		case <-st.stopping:
			return st.err
		}
	}
}

// isAhead reports whether the feed has yet to reach the reader's position. If so, wake fires at the next change. Run
// must ask this before it reads, because Since reports such a position as lost, like one that the feed has dropped.
func (st *sseStream) isAhead() (ahead bool, wake <-chan struct{}) {
	if st.next <= st.feed.Next() {
		return false, nil
	}
	_, _, wake = st.feed.Since(math.MaxUint64, 1)
	return st.next > st.feed.Next(), wake // wake does not cover a change since the first look
}

// show passes changes to the view and advances st.next, until the view ends the stream.
func (st *sseStream) show(changes []fsm.Change) {
	for i := range changes {
		if st.done {
			return
		}
		st.view.Show(st, &changes[i])
		st.next = changes[i].Number + 1
	}
}

// sseNoID sends an event without an id. It is for all but the last of several events with the same position: a reader that
// reconnects continues after the last event that had an id.
const sseNoID = ^uint64(0)

// Append encodes an event as JSON, and adds it to the buffer with this id and name.
func (st *sseStream) Append(id uint64, name string, event any) {
	st.AppendEncoded(id, encodeSSE(name, event))
}

// AppendEncoded adds an event that encodeSSE returned.
func (st *sseStream) AppendEncoded(id uint64, event []byte) {
	st.appendID(id)
	st.buf = append(st.buf, event...)
	if len(st.buf) > flushThreshold {
		_ = st.Flush() // stored in st.err
	}
}

// AppendHeartbeat adds a comment. With an id, it also advances the reader's position.
func (st *sseStream) AppendHeartbeat(id uint64) {
	st.buf = append(st.buf, ":\n"...)
	st.appendID(id)
	st.buf = append(st.buf, '\n')
}

func (st *sseStream) appendID(id uint64) {
	if id != sseNoID {
		st.buf = append(st.buf, "id: "...)
		st.buf = append(strconv.AppendUint(st.buf, id, 10), '\n')
	}
}

// Flush sends what was appended. A reader that doesn't receive it in time is
// disconnected, and can continue with Last-Event-ID.
func (st *sseStream) Flush() error {
	if st.err != nil || len(st.buf) == 0 {
		return st.err
	}
	st.beforeWrite()
	_, st.err = st.w.Write(st.buf)
	st.buf = st.buf[:0]
	if st.err == nil {
		st.err = http.NewResponseController(st.w).Flush()
	}
	return st.err
}

// encodeSSE returns an event as it is sent, but without its id: a line with its name, a line with its JSON, and a blank
// line.
func encodeSSE(name string, event any) []byte {
	data, err := json.Marshal(event)
	if err != nil { // a number that JSON can't represent
		data = []byte(`{}`)
	}
	return slices.Concat([]byte("event: "), []byte(name), []byte("\ndata: "), data, []byte("\n\n"))
}
