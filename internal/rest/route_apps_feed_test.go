package rest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// state is the state of a node with the application a.
type state struct {
	*fsm.State
	t     *testing.T
	index uint64
}

func newState(t *testing.T) *state {
	s := &state{State: fsm.New(), t: t}
	s.apply(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "a"})
	return s
}

func (s *state) apply(number fsmpb.Number, body proto.Message) {
	s.t.Helper()
	s.index++
	stamp := fsm.Stamp{TimeMs: int64(s.index)}
	binary.BigEndian.PutUint64(stamp.RequestID[:], s.index)
	entry, err := fsm.Encode(number, stamp, body)
	if err != nil {
		s.t.Fatal(err)
	}
	r, err := fsmpb.DecodeResult(s.Apply(s.index, entry))
	if err == nil {
		err = fsm.ResultError(r)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *state) setTotal(id string, n int) {
	s.t.Helper()
	s.apply(fsmpb.NumberSetTotals, &fsmpb.SetTotals{AppId: id, Totals: []*fsm.ProfileTotal{{Total: int64(n)}}})
}

// Whenever and wherever a stream begins, it gets each change of its application
// once and in order, despite changes of other applications and other streams.
func TestTheRouterHandsOutEachChangeOnce(t *testing.T) {
	state := newState(t)
	state.apply(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "b"})
	r := newAppRouter(state.Feed)
	t.Cleanup(func() { r.stop(); r.wait() })
	const changes = 600
	var streams sync.WaitGroup
	for i := range changes {
		state.setTotal("a", i)
		state.setTotal("b", i)
		if i%20 != 0 {
			continue
		}
		from := state.Feed().Next() - uint64(i%40) // some start in the past
		sub := r.subscribe("a")
		streams.Go(func() {
			defer sub.close()
			deadline := time.After(time.Minute)
			next, last := from, int64(-1)
			for last != changes-1 {
				got, lost, wake := sub.Since(next, 7)
				for _, c := range got {
					next = c.Number + 1
					if c.ID != "a" {
						continue
					}
					total := c.App.Total(0)
					if last >= 0 && total != last+1 || c.Number < from {
						t.Errorf("got change %d with the total %d, want change %d or later with the total after %d", c.Number, total, from, last)
					}
					last = total
				}
				if lost {
					t.Error("changes are lost")
					return
				}
				if len(got) > 0 {
					continue
				}
				if p := sub.position(next); p < next || p > state.Feed().Next() {
					t.Errorf("got position %d, want one from %d to the end of the feed", p, next)
				}
				select {
				case <-wake:
				case <-deadline:
					t.Errorf("a stream from %d stands at %d of %d", from, next, state.Feed().Next())
					return
				}
			}
		})
	}
	streams.Wait()
	if len(r.subs) != 0 {
		t.Errorf("%d applications are still subscribed to", len(r.subs))
	}
}

func TestAStreamThatIsTooSlowStartsAnew(t *testing.T) {
	state := newState(t)
	r := newAppRouter(state.Feed)
	t.Cleanup(func() { r.stop(); r.wait() })
	sub := r.subscribe("a")
	next := state.Feed().Next()
	for i := range maxQueuedChanges + 10 {
		state.setTotal("a", i)
	}
	testutil.WaitUntil(t, "it is told", func() bool { _, lost, _ := sub.Since(next, 1); return lost })
	next = state.Feed().Next()
	state.setTotal("a", 1)
	testutil.WaitUntil(t, "it goes on", func() bool {
		changes, lost, _ := sub.Since(next, 1)
		return !lost && len(changes) == 1 && changes[0].ID == "a"
	})
}

func TestARouterThatIsStoppedStartsNothing(t *testing.T) {
	r := newAppRouter(fsm.New().Feed)
	r.stop()
	r.stop()
	r.subscribe("a").close()
	r.wait()
}

func TestAStreamSkipsNoChangeWithoutKnowing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := newState(t)
		r := newAppRouter(state.Feed)
		defer r.stop()
		sub, next := r.subscribe("a"), state.Feed().Next()
		stays := func(when string, at uint64) {
			time.Sleep(time.Second)
			if got := sub.position(at); got != at {
				t.Errorf("%s, the position moves from %d to %d", when, at, got)
			}
		}
		stays("before the subscription", next-1)
		state.setTotal("a", 1)
		stays("with an unread change", next)
		r.route(nil, true, next+100)
		stays("after a gap in the feed", next)
		if _, lost, _ := sub.Since(next, 1); !lost {
			t.Error("the stream is not told of the gap")
		}
	})
}

func TestASubscriberLearnsThatASnapshotHasSkippedChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, follower := newState(t), newState(t)
		r := newAppRouter(follower.Feed)
		defer r.stop()
		sub := r.subscribe("a")
		leader.setTotal("a", 1)
		var data bytes.Buffer
		_, err := leader.View().WriteTo(&data)
		if err := errors.Join(err, follower.Restore(&data)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, lost, _ := sub.Since(sub.start, 10); !lost {
			t.Error("the gap is not reported")
		}
		next := sub.Next()
		follower.index = leader.index
		follower.setTotal("a", 2)
		synctest.Wait()
		if changes, lost, _ := sub.Since(next, 10); lost || len(changes) != 1 {
			t.Errorf("afterwards, got %d changes (lost: %t), want 1", len(changes), lost)
		}
	})
}
