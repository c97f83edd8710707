package framework_test

import (
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// slowAcks makes each acknowledgment take a second and return err.
func slowAcks(err error) func(*rig) {
	return func(r *rig) {
		r.refuse = func(c fake.Call) error {
			if c.Name != "ACKNOWLEDGE" {
				return nil
			}
			time.Sleep(time.Second)
			return err
		}
	}
}

func TestAcknowledgmentsAreSentConcurrentlyAndQueuedOnce(t *testing.T) {
	run(t, slowAcks(nil), func(r *rig) {
		m := r.subscribe()
		for i := range 100 {
			m.Update(strconv.Itoa(min(i, 40)), "agent", mesos.TASK_FINISHED)
		}
		pass(time.Minute)
		r.want("acknowledged the repeated update", r.seconds("ACKNOWLEDGE", "40"), "[3]")
		if got := len(m.Calls("ACKNOWLEDGE")); got != 41 {
			t.Errorf("got %d acknowledgments, want 41", got)
		}
	})
}

func TestASessionDoesNotOutrunItsAcknowledgments(t *testing.T) {
	const updates = 3000
	run(t, slowAcks(nil), func(r *rig) {
		m := r.subscribe()
		var read atomic.Int64
		go func() {
			for i := range updates {
				m.Update(strconv.Itoa(i), "agent", mesos.TASK_FINISHED)
				read.Add(1)
			}
		}()
		pass(time.Second)
		if got := read.Load(); got > 2000 {
			t.Errorf("the session read %d updates while it acknowledged 16, want at most 2000", got)
		}
		pass(4 * time.Minute)
		if got := len(m.Calls("ACKNOWLEDGE")); got != updates {
			t.Errorf("got %d acknowledgments, want %d", got, updates)
		}
	})
}

func TestAnUpdateThatIsRepeatedAfterAnOutageIsAcknowledged(t *testing.T) {
	run(t, slowAcks(errGone), func(r *rig) {
		m := r.subscribe()
		for i := range 41 {
			m.Update(strconv.Itoa(i), "agent", mesos.TASK_FINISHED)
		}
		pass(10 * time.Second)
		m.React(nil)
		m.Update("40", "agent", mesos.TASK_FINISHED)
		pass(time.Second)
		r.want("acknowledged", r.seconds("ACKNOWLEDGE", "40"), "[10]")
	})
}

// Mesos rejects the first calls, and loses those that were queued behind them.
func TestAQueuedAcknowledgmentIsSentDespiteRejectionsAndCanBeRepeated(t *testing.T) {
	run(t, func(r *rig) {
		r.refuse = func(c fake.Call) error {
			if c.Name != "ACKNOWLEDGE" || c.IDs[0] == "19" {
				return nil
			}
			time.Sleep(time.Second)
			return mesosutil.ErrCallRejected
		}
	}, func(r *rig) {
		m := r.subscribe()
		for i := range 20 {
			m.Update(fmt.Sprint(i), "agent", mesos.TASK_FINISHED)
		}
		pass(10 * time.Second)
		m.Update("19", "agent", mesos.TASK_FINISHED)
		pass(time.Second)
		r.want("acknowledged", r.seconds("ACKNOWLEDGE", "19"), "[1 10]")
	})
}
