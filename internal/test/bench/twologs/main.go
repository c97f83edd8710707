// Command twologs is examples/library/batch without backend.Replicate: its jobs are in one log, and its backend is in
// another. It is the baseline in `make bench RUN=Framework`.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"maps"
	"net/http"
	"os"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func main() {
	id := flag.String("id", "", "this node, and the prefix of its directories")
	peers := flag.String("peers", "", "the members of the jobs' log")
	backendPeers := flag.String("backend-peers", "", "the members of the backend's log")
	master := flag.String("master", "", "the Mesos master")
	listen := flag.String("listen", "127.0.0.1:8301", "the address for clients, who can run any command")
	ctx := context.Background()
	if flag.Parse(); flag.Arg(0) == "worker" {
		cfg, err := agent.ConfigFromEnv(os.Getenv)
		exitOnError(err)
		exitOnError(executor.Run(ctx, executor.Config{Mesos: cfg}, executor.Commands{Dir: cfg.Sandbox, MaxOutput: backend.MaxTaskResult}))
		return
	}
	node, err := raftstore.Replicate(ctx, raftstore.Config{
		NodeID: *id, DataDir: *id + "-jobs", Peers: parsePeers(*peers), BackgroundSnapshots: true,
	}, (*batch).apply)
	exitOnError(err)
	state := fsm.New()
	store, err := raftstore.Open(ctx, raftstore.Config{
		NodeID: *id, DataDir: *id + "-backend", Peers: parsePeers(*backendPeers), Version: fsm.CommandVersion,
	}, replica.Machine{State: state})
	exitOnError(err)
	s := &scheduler{node: node, idle: make(chan struct{}, 1), ended: make(chan struct{}, 1)}
	self, err := os.Executable() // the agents need it at the same path
	exitOnError(err)
	fineBackend, err := backend.NewFine(backend.Config{
		State: state, Log: store, Scheduler: s,
		Master: *master, Worker: &backend.Worker{Args: []string{self, "worker"}},
		Context: backend.Context{AppName: "batch", Conf: map[string]string{"spark.mesos.executor.checkpoint": "true"}},
	})
	exitOnError(err)
	exitOnError(fineBackend.Start(ctx))
	go s.commitEnds()
	go s.reviveWhenBusy(ctx, fineBackend)
	serve(*listen, node)
}

// serve serves the routes of examples/library/batch: PUT /jobs adds jobs, and GET /jobs lists them.
func serve(addr string, node *raftstore.Replicated[batch, command, int]) {
	http.HandleFunc("PUT /jobs", func(w http.ResponseWriter, r *http.Request) {
		var c command
		if err := json.NewDecoder(r.Body).Decode(&c.Add); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		} else if _, err := node.Do(r.Context(), c); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	http.HandleFunc("GET /jobs", func(w http.ResponseWriter, r *http.Request) {
		var jobs map[string]job
		if err := node.Read(r.Context(), func(b *batch) { jobs = maps.Clone(b.Jobs) }); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		} else {
			_ = json.NewEncoder(w).Encode(jobs) // the client may be gone
		}
	})
	exitOnError(http.ListenAndServe(addr, nil))
}

// parsePeers parses a comma-separated list of id=host:port.
func parsePeers(list string) (peers []raftstore.Peer) {
	for peer := range strings.SplitSeq(list, ",") {
		id, addr, _ := strings.Cut(peer, "=")
		peers = append(peers, raftstore.Peer{ID: id, Addr: addr})
	}
	return peers
}

// exitOnError exits the process if err is not nil.
func exitOnError(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
