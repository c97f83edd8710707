package rest

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestEachChangeIsEncodedOnceForAllReaders(t *testing.T) {
	var shared sseCache[string]
	var calls atomic.Int64
	read := func(number uint64, id string) {
		got := shared.Get(&fsm.Change{Number: number, ID: id}, func(c *fsm.Change) string {
			calls.Add(1)
			return c.ID
		})
		if got != id {
			t.Errorf("change %d is %q, want %q", number, got, id)
		}
	}
	var readers sync.WaitGroup
	for range 10 {
		readers.Go(func() {
			for n := range 100 {
				read(uint64(n), strconv.Itoa(n))
			}
		})
	}
	readers.Wait()
	if n := calls.Load(); n != 100 {
		t.Errorf("100 changes were encoded %d times", n)
	}
	read(1, "after a restore")
	read(2+sseCacheSize, "2")
	read(2, "2")
	if n := calls.Load(); n != 103 {
		t.Errorf("3 other changes were encoded %d times", n-100)
	}
}

// advancingFeed gets four changes at once, just after it has been called a number of times.
type advancingFeed struct {
	next      uint64
	callsLeft int
	wake      chan struct{}
}

func (f *advancingFeed) countCall() {
	f.callsLeft--
	if f.callsLeft == 0 {
		f.next += 4
		close(f.wake)
		f.wake = make(chan struct{})
	}
}

func (f *advancingFeed) Next() uint64 {
	defer f.countCall()
	return f.next
}

func (f *advancingFeed) Since(number uint64, _ int) (changes []fsm.Change, lost bool, wake <-chan struct{}) {
	defer f.countCall()
	for n := number; n < f.next; n++ {
		changes = append(changes, fsm.Change{Number: n})
	}
	return changes, number > f.next, f.wake
}

// firstEvent is an sseView that ends the stream at its first change or reset.
type firstEvent struct{ text string }

func (v *firstEvent) Show(st *sseStream, c *fsm.Change) {
	v.text, st.done = fmt.Sprint("change ", c.Number), true
}
func (v *firstEvent) Reset(st *sseStream) { v.text, st.done = "reset", true }
func (*firstEvent) Idle(*sseStream)       {}
func (*firstEvent) Tick(*sseStream)       {}
func (*firstEvent) Beat(*sseStream)       {}

func TestAReaderMissesNothingWheneverTheNodeOvertakesIt(t *testing.T) {
	for calls := 1; calls <= 3; calls++ {
		synctest.Test(t, func(t *testing.T) {
			view := new(firstEvent)
			st := &sseStream{
				w: httptest.NewRecorder(), beforeWrite: func() {}, heartbeat: time.Hour,
				feed: &advancingFeed{next: 1, callsLeft: calls, wake: make(chan struct{})}, view: view, next: 4,
			}
			assert.NoError(t, st.Run(t.Context()))
			assert.Equal(t, fmt.Sprint("the first event if the feed advances after call ", calls), view.text, "change 4")
		})
	}
}

func TestAReaderMissesNothingIfTheNodeCatchesUpAtTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view, feed := new(firstEvent), &advancingFeed{next: 1}
		st := &sseStream{
			w: httptest.NewRecorder(), beforeWrite: func() {}, heartbeat: time.Hour,
			feed: feed, view: view, next: 4,
		}
		st.check = func() bool { // first called at the deadline
			feed.next = 5
			return true
		}
		assert.NoError(t, st.Run(t.Context()))
		assert.Equal(t, "the first event", view.text, "change 4")
	})
}

func TestAReaderAheadOfTheNodeGetsAResetAfterAWhileIfItIsStillAllowed(t *testing.T) {
	for allowed, want := range map[bool]string{true: "reset", false: ""} {
		synctest.Test(t, func(t *testing.T) {
			view, began := new(firstEvent), time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			st := &sseStream{
				w: httptest.NewRecorder(), beforeWrite: func() {}, heartbeat: time.Hour,
				feed: &advancingFeed{next: 1}, view: view, next: 4,
				tickInterval: catchUpTimeout / 3, // ticks must not postpone the reset
			}
			st.check = func() bool { return allowed }
			assert.NoError(t, st.Run(ctx))
			assert.Equal(t, "the event", view.text, want)
			assert.Equal(t, "the wait", time.Since(began), catchUpTimeout)
		})
	}
}

func TestAStreamShowsNothingAfterItsEnd(t *testing.T) {
	view := new(firstEvent)
	st := &sseStream{view: view}
	st.show([]fsm.Change{{Number: 1}, {Number: 2}})
	assert.Equal(t, "the last event", view.text, "change 1")
}
