package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestLogTimeContinuesFromTheFirstLeadersClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := func(ahead time.Duration) Machine {
			return Machine{State: fsm.New(), Clock: NewClock(func() time.Time { return time.Now().Add(ahead) })}
		}
		first, second := node(0), node(time.Hour)
		index := uint64(0)
		write := func(leader Machine) {
			data, err := fsm.Encode(fsmpb.NumberSetPolicy,
				fsm.Stamp{TimeMs: time.Now().UnixMilli(), RequestID: fsm.RequestID(uuid.New())}, &fsmpb.Policy{DedupWindow: 1})
			if err != nil {
				t.Fatal(err)
			}
			index++
			e := raftstore.Entry{Index: index, Data: leader.Stamp(data, fsm.CommandVersion)}
			leader.Apply(e)
			time.Sleep(5 * time.Millisecond) // in transit
			for _, m := range []Machine{first, second} {
				if m != leader {
					m.Apply(e)
				}
			}
		}
		began := time.Now()
		write(first)
		for range 1000 {
			time.Sleep(time.Second)
			write(second)
		}
		for _, m := range []Machine{first, second} {
			if off := m.Clock.Now().Sub(began) - time.Since(began); off.Abs() > 10*time.Millisecond {
				t.Errorf("the log time is off by %v, want at most 10ms", off)
			}
		}
	})
}
