package backend

import (
	"errors"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestARestoreOfAProgramLeavesNoTaskBehind(t *testing.T) {
	withTask(t, "its framework must be in the archive", func(s *fineSuite) {
		m := &embeddedState[int]{state: s.state}
		for name, archive := range map[string]*fsm.State{"no": fsm.New(), "another": newFineSuite(s.t, nil).state} {
			if _, err := m.PrepareRestore(snapshotOf(archive.View()), time.Now()); !errors.Is(err, raftstore.ErrWrongCluster) {
				s.t.Errorf("an archive with %s framework: got %v, want ErrWrongCluster", name, err)
			}
		}
	})
	withTask(t, "its ID is not used again", func(s *fineSuite) {
		firstID := func() int64 {
			p := &programScheduler[int]{fine: s.Fine}
			p.Adopt(Adoption{NextTaskID: 5})
			return p.nextID
		}
		before := firstID()
		time.Sleep(time.Second)
		if after := firstID(); after <= before {
			s.t.Errorf("the IDs begin at %d after the restore, and began at %d after the backup", after, before)
		}
	})
}
