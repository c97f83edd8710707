package simulation

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestTheWaitOfARollingRestartOutlastsTheReplay(t *testing.T) {
	scenario(t, "slow-replay", func(w *sim.World) { w.Inject("slow-replay", w.Follower(), 3*time.Second) })
}

// slowReplay restarts a node whose replay takes a while. The leader must not vouch for it before that has ended.
func (p *program) slowReplay(inj sim.Injection) {
	h := inj.Victim
	restart := p.Stop(sim.Shutdown, h)
	p.Sleep(5 * time.Second)
	var committed uint64
	if leader := p.Leader(); leader != nil {
		committed = leader.Store.AppliedIndex()
	}
	p.replayEnds.Store(h, time.Now().Add(min(inj.Duration, 3*time.Second)))
	restart()
	fit := func(m raftstore.Member) bool { return m.ID == h.ID && m.Healthy && m.CannotLead == "" }
	p.WaitFor(5*time.Minute, h.ID+" to be fit", func() error {
		if leader := p.Leader(); leader == nil || !slices.ContainsFunc(leader.Store.Status().Members, fit) {
			return fmt.Errorf("no leader vouches for %s", h)
		}
		// A concurrent fault may have restarted it again, which the leader cannot know at once.
		if process := h.Process(); process != nil && time.Now().Before(p.replayEnd(h)) && process.Store.AppliedIndex() < committed {
			p.Failf("%s is reported as fit at entry %d of %d", h, process.Store.AppliedIndex(), committed)
		}
		return nil
	})
}

// replayEnd returns the time before which a host applies no command.
func (p *program) replayEnd(h *sim.Host) time.Time {
	stored, _ := p.replayEnds.Load(h)
	end, _ := stored.(time.Time)
	return end
}
