package membership

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// nodeOfOld is enough of a node of the cluster "old" to receive reports.
func nodeOfOld(t *testing.T, lostData bool) *Manager {
	t.Helper()
	dir, err := storage.OpenDir(t.TempDir(), "n1", nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dir.Close() })
	if err := dir.Update(func(info *storage.NodeInfo) { info.Cluster, info.LostData = "old", lostData }); err != nil {
		t.Fatal(err)
	}
	return &Manager{dir: dir}
}

func TestARecoveryIsDatedByTheClockOfTheNodeThatHearsOfIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, theirs := nodeOfOld(t, false), time.Now().Add(-time.Hour)
		r := storage.Recovery{OldCluster: "old", At: theirs.Add(-time.Minute), Started: theirs.Add(-time.Second), StoppedAt: 7}
		m.merge(report{Cluster: "new", Now: theirs, Recoveries: []storage.Recovery{r}})
		got := m.Recoveries()[0]
		assert.Equal(t, "the age of the recovery", time.Since(got.At), time.Minute)
		assert.Equal(t, "the time since the recovered node started", time.Since(got.Started), time.Second)
		assert.Equal(t, "the index of the stop", got.StoppedAt, 0)
	})
}

func TestANodeIgnoresARecoveryThatItCannotJudge(t *testing.T) {
	for of, lostData := range map[string]bool{"unrelated": false, "old": true} {
		m := nodeOfOld(t, lostData)
		m.merge(report{Cluster: "new", Recoveries: []storage.Recovery{{OldCluster: of}}})
		if got := m.Recoveries(); len(got) > 0 {
			t.Errorf("the node has recorded %+v", got)
		}
	}
}
