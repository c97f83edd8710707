package bench_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

// bareRaft is the variable that makes this program a node of the bare raft: the minimum for a
// submission that a majority has on disk. It doesn't validate, deduplicate or launch anything.
// The variable contains the addresses of all nodes.
const bareRaft = "BENCH_BARE_RAFT"

// bareState contains the submissions by id.
type bareState struct{ sync.Map }

func (s *bareState) Apply(l *raft.Log) any {
	id := fmt.Sprintf("driver-%08d", l.Index)
	s.Store(id, l.Data)
	return id
}

func (s *bareState) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.ErrUnsupported }
func (s *bareState) Restore(io.ReadCloser) error         { return errors.ErrUnsupported }

// serveBareRaft never returns. The arguments are a directory, the address of this node for the
// others, and the one for clients.
func serveBareRaft() {
	dir, peer, client := os.Args[1], os.Args[2], os.Args[3]
	entries, err := wal.Open(dir)
	must(err)
	cache, err := raft.NewLogCache(512, entries)
	must(err)
	transport, err := raft.NewTCPTransportWithLogger(peer, nil, 3, 10*time.Second, hclog.NewNullLogger())
	must(err)
	c := stableRaftConfig()
	c.LocalID, c.Logger, c.NoLegacyTelemetry = raft.ServerID(peer), hclog.NewNullLogger(), true
	c.MaxAppendEntries, c.BatchApplyCh, c.SnapshotThreshold = 512, true, 1<<40
	state := &bareState{}
	node, err := raft.NewRaft(c, state, cache, entries, raft.NewDiscardSnapshotStore(), transport)
	must(err)
	var members raft.Configuration
	for address := range strings.SplitSeq(os.Getenv(bareRaft), ",") {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(address), Address: raft.ServerAddress(address)})
	}
	must(node.BootstrapCluster(members).Error())

	reply := func(w http.ResponseWriter, code int, answer map[string]any) {
		w.WriteHeader(code)
		_ = json.NewEncoder(w).Encode(answer)
	}
	http.HandleFunc("POST /v1/submissions/create", func(w http.ResponseWriter, r *http.Request) {
		var m struct {
			AppResource, MainClass                string
			AppArgs                               []string
			SparkProperties, EnvironmentVariables map[string]string
		}
		body, err := io.ReadAll(r.Body)
		if err == nil {
			err = json.Unmarshal(body, &m)
		}
		must(err)
		f := node.Apply(body, 10*time.Second)
		must(f.Error())
		reply(w, http.StatusOK, map[string]any{"success": true, "submissionId": f.Response()})
	})
	http.HandleFunc("GET /v1/submissions/status/{id}", func(w http.ResponseWriter, r *http.Request) {
		must(node.VerifyLeader().Error())
		if _, known := state.Load(r.PathValue("id")); !known {
			reply(w, http.StatusOK, map[string]any{"driverState": "NOT_FOUND"})
			return
		}
		reply(w, http.StatusOK, map[string]any{"success": true, "driverState": "QUEUED"})
	})
	http.HandleFunc("GET /leader", func(w http.ResponseWriter, _ *http.Request) {
		if node.State() != raft.Leader {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	must(http.ListenAndServe(client, nil))
}

// stableRaftConfig returns raft's defaults with longer timers. The baselines don't survive a change of leader, so a
// short stall of the machine must not cause one.
func stableRaftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.HeartbeatTimeout = 2 * time.Second
	c.ElectionTimeout = c.HeartbeatTimeout
	c.LeaderLeaseTimeout = c.HeartbeatTimeout
	return c
}
