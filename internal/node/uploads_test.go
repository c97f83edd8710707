package node_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/upload"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestAgentsFetchFilesFromHealthyNodesWithAKnownAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startHeld(t, 1, nil).Leader().Inside()
		time.Sleep(3 * time.Second) // it announces its address
		for _, well := range []bool{true, false} {
			healthy, unhealthy := upload.Servers([]raftstore.Member{{ID: "n1", Healthy: well}, {ID: "new", Healthy: true}}, n.State())
			if slices.Contains(healthy, n.RESTURL()) != well {
				t.Errorf("the healthy servers: got %q; want n1 among them: %t", healthy, well)
			} else if len(healthy)+len(unhealthy) != 1 {
				t.Errorf("got the healthy %q and the unhealthy %q, want one server in all; n1 is healthy: %t", healthy, unhealthy, well)
			}
		}
	})
}
