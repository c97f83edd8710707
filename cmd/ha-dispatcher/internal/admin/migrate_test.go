package admin

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestARollbackAsksEachNodeForItsMasterWithoutTheServerFlag(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	for _, name := range []string{"XDG_CONFIG_HOME", "HA_DISPATCHER_SERVERS", "HA_DISPATCHER_CONTEXT"} {
		t.Setenv(name, "")
	}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(api.Cluster{Leader: "n1", ConfiguredMaster: "m1:5050"})
	}))
	defer node.Close()
	var f migrateFlags
	f.client.Register(new(cobra.Command))
	f.client.Servers = []string{node.Listener.Addr().String()} // stands in for the default
	master, err := f.masterOf(t.Context(), api.ClusterNode{ID: "n1", REST: node.URL})
	assert.NoError(t, err)
	assert.Equal(t, "the node's master", master, "m1:5050")
}
