package fsm

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestARunningDriverIsRequeuedOnlyIfTheLeaderReportsAFailedBootstrap(t *testing.T) {
	for rule, tc := range map[string]struct {
		set    uint32
		source int32
		want   DriverState
	}{
		"the bootstrap gave up":  {commandset.BootstrapSince, sourceExecutor, DriverQueued},
		"an earlier command set": {commandset.BootstrapSince - 1, sourceExecutor, DriverLost},
		"the master says so":     {commandset.BootstrapSince, 0, DriverLost},
	} {
		t.Run(rule, func(t *testing.T) {
			n := subscribed(t)
			n.set = tc.set
			id := n.in(DriverRunning, false)
			n.status(id, fsmpb.TaskDropped, func(st *Status) { st.HasSource, st.Source = true, tc.source })
			n.s = restored(t, snapshot(t, n.s))
			d := n.driver(id)
			wantState(t, d, tc.want)
			dropped := tc.want == DriverQueued
			assert.Equal(t, "Current().Dropped", d.Current().Dropped, dropped)
			assert.Equal(t, "Retries", d.Retries, 0)
		})
	}
}

// A node of an earlier release ignores the hash, and all nodes must have the same state.
func TestThePluginsHashIsStoredOnceAllMembersKnowIt(t *testing.T) {
	for set, want := range map[uint32]string{commandset.BootstrapSince - 1: "", commandset.BootstrapSince: "hash"} {
		n := newNode(t)
		n.set = set
		n.ok(fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: &Node{Id: "n1", PluginSha256: []byte("hash")}})
		if got, _ := n.s.Node("n1"); string(got.PluginSha256) != want {
			t.Errorf("command set %d: %q, want %q", set, got.PluginSha256, want)
		}
	}
}
