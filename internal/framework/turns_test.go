package framework_test

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// An engine releases its slot when it is subscribed, or if Mesos does not respond.
func TestEnginesSubscribeInTurn(t *testing.T) {
	run(t, func(r *rig) { r.cfg.SubscribeSlots = make(chan struct{}, 1) }, func(r *rig) {
		turns := r.cfg.SubscribeSlots
		pass(time.Second)
		if len(turns) != 1 {
			t.Error("subscribed without a turn")
		}
		pass(2 * time.Second)
		if len(turns) != 0 {
			t.Error("kept its turn although Mesos does not respond")
		}
		turns <- struct{}{} // another engine subscribes
		m := <-r.sessions
		m.End <- errGone
		pass(time.Minute)
		if len(r.sessions) != 0 {
			t.Error("two engines subscribed at the same time")
		}
		<-turns
		r.subscribe()
		if len(turns) != 0 {
			t.Error("kept its turn although it is subscribed")
		}
	})
}

func TestARefusedEngineGivesUpItsTurn(t *testing.T) {
	run(t, func(r *rig) { r.cfg.SubscribeSlots = make(chan struct{}, 1) }, func(r *rig) {
		m := <-r.sessions
		m.End <- scheduler.ErrRefused
		pass(time.Second)
		if len(r.cfg.SubscribeSlots) != 0 {
			t.Error("no other engine can subscribe")
		}
	})
}
