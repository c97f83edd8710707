package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestALaterRecoverySkipsMoreExecutorNumbers(t *testing.T) {
	var used uint64
	for _, after := range []time.Duration{0, time.Hour} {
		m := withApplication(t, "fw")
		err := m.Recover(time.Now().Add(after))
		a, _ := m.State.App("app")
		if err != nil || a.NextNumber <= used {
			t.Fatalf("after %v: got %+v and %v, want a next number above %d", after, a, err, used)
		}
		used = a.NextNumber
	}
}

func TestEntriesGetTheCommandSetOfTheClusterAndTheLogTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for set := uint32(1); set <= fsm.CommandVersion; set++ {
			for clock, wantMs := range map[*Clock]int64{nil: proposedMs, NewClock(nil): time.Now().UnixMilli()} {
				m := Machine{State: fsm.New(), Clock: clock}
				m.Apply(raftstore.Entry{Index: 7, Data: m.Stamp(command(t, fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "app"}), set)})
				recorded := m.State.CommandSet()
				if recorded > set {
					t.Errorf("the state's command set: got %d, want at most %d", recorded, set)
				}
				if (recorded == set) != (set >= 7) { // earlier states do not record it
					t.Errorf("command set %d: got %d in the state, want the same: %t", set, recorded, set >= 7)
				}
				got := m.State.ClockMs()
				if (got == wantMs) != (set >= 3) {
					t.Errorf("command set %d: got the log time %d, want it to be %d: %t", set, got, wantMs, set >= 3)
				}
				if m.State.Index() != 7 {
					t.Errorf("command set %d: the state's index: got %v, want 7", set, m.State.Index())
				}
			}
		}
	})
}
