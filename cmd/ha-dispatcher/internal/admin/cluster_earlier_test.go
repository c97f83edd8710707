package admin

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

func TestHealthWaitsUntilAnEarlierReleaseHasPolledARestartedNode(t *testing.T) {
	restarted := sync.OnceValue(time.Now)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(api.Cluster{Leader: "n1", Framework: api.Framework{State: "SUBSCRIBED"}, Nodes: []api.ClusterNode{
			{ID: "n1", Voter: true, Healthy: true}, {ID: "n2", Healthy: time.Since(restarted()) < time.Second},
		}})
	}))
	defer server.Close()
	c, err := client.New(client.Config{Servers: []string{server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if reportHealth(t.Context(), c, nil, false) == nil {
		t.Error("it has passed a node that still replays its log")
	}
}
