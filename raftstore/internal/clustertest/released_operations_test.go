package clustertest

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file checks what a switch of builds, a rescue, a purge and an outage have left in the data of a release.

var kioskConfig = raftstore.Config{MachineName: "till", Version: 2}

func recordedText(t *testing.T, dir, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, name))
	assert.NoError(t, err)
	return string(text)
}

func stateText[S, C, R any](t *testing.T, n *raftstore.Replicated[S, C, R]) string {
	t.Helper()
	var text []byte
	var err error
	assert.NoError(t, n.Read(t.Context(), func(s *S) { text, err = json.Marshal(s) }))
	assert.NoError(t, err)
	return string(text)
}

// A cluster may replace the states of its nodes with the leader's. A backup of a stopped node shows what its own files give.
func TestReleasedFilesOfEachNodeGiveTheRecordedState(t *testing.T) {
	for _, folder := range kioskFolders {
		t.Run(folder, func(t *testing.T) {
			withReleased(t, folder, func(t *testing.T, dir string) {
				cfg := kioskConfig
				cfg.Transport, cfg.Peers = &raftstore.MemNetwork{}, []raftstore.Peer{{ID: "new", Addr: "new"}}
				n := reopenSome(t, dir, cfg, kioskKinds.Apply, "new")[0]
				for _, id := range []string{"n1", "n2", "n3"} {
					var backup bytes.Buffer
					assert.NoError(t, raftstore.AcceptNewLogic(filepath.Join(dir, id))) // another build has written the log
					machine := raftstore.MachineFor(kioskConfig, kioskKinds.Apply)
					assert.NoError(t, raftstore.ExportSnapshot(filepath.Join(dir, id), "", "till", machine, &backup))
					Do(t, n, sell.Command(kioskSale{Item: "replaced", Cents: 1}))
					assert.NoError(t, n.RestoreSnapshot(t.Context(), &backup))
					wantKiosk(t, n, filepath.Join(dir, "state.json"), "early", "late")
				}
			})
		})
	}
}

// n2 and n3 replay the switch, and n3 also the commands before it, whose fees today's function does not charge.
func TestReleasedSwitchKeepsTheResultsOfTheEarlierBuild(t *testing.T) {
	withReleased(t, "replicate-builds", func(t *testing.T, dir string) {
		cfg := kioskConfig
		cfg.Build = "without a fee" // the build in force, so that the nodes need no further switch
		for _, n := range reopenStored(t, dir, cfg, kioskKinds.Apply) {
			wantKiosk(t, n, filepath.Join(dir, "state.json"), "early", "late")
			assert.NoError(t, n.Read(t.Context(), func(s *kiosk) {
				early := s.Sales[slices.IndexFunc(s.Sales, func(r kioskReceipt) bool { return r.Item == "early" })]
				assert.Equal(t, "the total after a refused sale and one of 1 cent, each with a fee", early.Total, 3)
			}))
		}
	})
}

// Today's function could sell the bomb.
func TestReleasedRescueKeepsItsCommandOut(t *testing.T) {
	withReleased(t, "replicate-rescued", func(t *testing.T, dir string) {
		for _, n := range reopenStored(t, dir, kioskConfig, kioskKinds.Apply) {
			_, err := sell.DoWithKey(t.Context(), n, "bomb", kioskSale{Item: "bomb", Cents: 1})
			assert.ErrorContains(t, err, "panic")
			assert.NotContains(t, stateText(t, n), "bomb")
			assert.Equal(t, "the node knows of the rescue", len(n.Status().Predecessors) > 0, true)
		}
	})
}

func TestReleasedPurgedClusterCanBePurgedAgain(t *testing.T) {
	withReleased(t, "replicate-purged", func(t *testing.T, dir string) {
		for _, id := range []string{"n1", "n2", "n3"} {
			info, err := raftstore.Inspect(filepath.Join(dir, id), "")
			if err != nil || info.FirstIndex <= 1 {
				t.Errorf("%s: got %+v, %v; want a log without its first entries", id, info, err)
			}
		}
		nodes := reopenStored(t, dir, kioskConfig, kioskKinds.Apply)
		wantKiosk(t, nodes[0], filepath.Join(dir, "state.json"), "early", "late")
		again, err := sell.DoWithKey(t.Context(), nodes[0], "expired", kioskSale{Item: "another", Cents: 1})
		assert.NoError(t, err)
		assert.Equal(t, "the item that was sold with the expired key", again.Item, "another")
		purged, err := nodes[0].Purge(t.Context())
		assert.NoError(t, err)
		assert.Equal(t, "the number of purged members", len(purged), 3)
	})
}

func TestReleasedProgramsSurviveOutages(t *testing.T) {
	testutil.Slow(t)
	recorded := func(t *testing.T, o released.Outage, dir string) string { return recordedText(t, dir, o.StateFile()) }
	for _, folder := range kioskFolders {
		surviveOutages(t, folder, kioskConfig, kioskKinds.Apply, sell.Command(kioskSale{Item: "new", Cents: 1}), recorded)
	}
	order := shopOrder{Do: "place", Name: "new", After: time.Hour}
	surviveOutages(t, "replicate-timers", raftstore.Config{MachineName: "shop", Version: 2}, (*shop).apply, order, recorded)

	// The releases have not recorded the states in these two snapshots.
	surviveOutages(t, "replicate", raftstore.Config{}, (*storedCounters).apply, storedAddition{"new", 1},
		func(_ *testing.T, o released.Outage, _ string) string {
			if o.LosesTail {
				return `{"Sums":{"visits":1275}}`
			}
			return `{"Sums":{"Zoë":7,"visits":5050}}`
		})
	surviveOutages(t, "replicate-jobs", raftstore.Config{MachineName: "jobs"}, (*planner).apply, plannerCommand{Do: "postpone"},
		func(t *testing.T, o released.Outage, dir string) string {
			var p planner
			assert.NoError(t, json.Unmarshal([]byte(recordedText(t, dir, "state.json")), &p))
			if o.LosesTail { // it has claimed b, and postponed the queue twice
				p.Jobs["b"].Claimed, p.Queue[1].Claimed = time.Time{}, time.Time{}
				for _, job := range append(p.Queue, p.Jobs["a"], p.Jobs["b"]) {
					job.Due = time.Date(2026, time.October, 24, 12, 0, 0, 0, time.FixedZone("", 2*60*60))
				}
			}
			text, err := json.Marshal(p)
			assert.NoError(t, err)
			return string(text)
		})
}

// surviveOutages checks the state of the nodes that are up, and that the late one catches up with a further command.
func surviveOutages[S, C, R any](
	t *testing.T, folder string, cfg raftstore.Config, apply func(*S, C) (R, error), further C,
	want func(t *testing.T, o released.Outage, dir string) string,
) {
	for _, o := range released.Outages {
		t.Run(folder+"/"+o.Name, func(t *testing.T) {
			withReleased(t, folder, func(t *testing.T, dir string) {
				o.Prepare(t, dir, released.LatestSnapshot(t, dir, "n2"))
				cfg, stopped := cfg, time.Now()
				cfg.Transport = &raftstore.MemNetwork{}
				cfg.Clock = func() time.Time { return stopped } // so that no timer fires
				up := reopenSome(t, dir, cfg, apply, o.Up...)
				before := want(t, o, dir)
				for i, n := range up {
					if diff := cmp.Diff(before, stateText(t, n)); diff != "" {
						t.Errorf("the state of %s (-want +got):\n%s", o.Up[i], diff)
					}
				}
				Do(t, up[0], further)
				after := stateText(t, up[0])
				assert.Equal(t, "the command has changed the state", after != before, true)
				if diff := cmp.Diff(after, stateText(t, reopenSome(t, dir, cfg, apply, o.Late)[0])); diff != "" {
					t.Errorf("the state of %s (-want +got):\n%s", o.Late, diff)
				}
			})
		})
	}
}
