// Command batch is a Mesos framework that runs shell commands and keeps their output. docs/library/frameworks.md explains it.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"log"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

type job struct {
	Script, Output, Message string
	State                   mesosutil.SparkTaskState
	Failures                int
}

type batch struct {
	Jobs    map[string]job
	Waiting map[string]bool
}

type command struct {
	Add  map[string]string // scripts by job name
	Task *backend.TaskEvent
}

// apply runs on every node, in the same order. It returns the number of waiting jobs.
func (b *batch) apply(c command) (int, error) {
	if b.Jobs == nil {
		b.Jobs, b.Waiting = map[string]job{}, map[string]bool{}
	}
	for name, script := range c.Add {
		if _, known := b.Jobs[name]; !known && name != "" && len(name) <= backend.MaxTaskKey {
			b.Jobs[name], b.Waiting[name] = job{Script: script}, true
		}
	}
	if t := c.Task; t != nil {
		j := b.Jobs[t.Key]
		j.State, j.Message, j.Output = t.State, t.Message, strings.ToValidUTF8(string(t.Result), "?")
		switch {
		case t.State == mesosutil.TaskLaunching:
			delete(b.Waiting, t.Key)
		case t.State == mesosutil.TaskFailed && j.Failures < 2:
			j.Failures, b.Waiting[t.Key] = j.Failures+1, true
		case t.State == mesosutil.TaskLost || t.State == mesosutil.TaskKilled:
			b.Waiting[t.Key] = true
		}
		b.Jobs[t.Key] = j
	}
	return len(b.Waiting), nil
}

// schedule runs on the leader, and gives each offered core a job.
func (b *batch) schedule(offers []backend.WorkerOffer) (tasks []backend.TaskDescription) {
	for name := range b.Waiting {
		i := slices.IndexFunc(offers, func(o backend.WorkerOffer) bool { return o.Cores > 0 })
		if i < 0 {
			break
		}
		offers[i].Cores--
		data, _ := json.Marshal(executor.Command{Shell: "exec 2>&1; " + b.Jobs[name].Script})
		tasks = append(tasks, backend.TaskDescription{Key: name, ExecutorID: offers[i].ExecutorID, Data: data})
	}
	return tasks
}

var program = backend.Program[batch, command, int]{
	Apply:    (*batch).apply,
	OnTask:   func(t backend.TaskEvent) command { return command{Task: &t} },
	Schedule: (*batch).schedule,
	HasTasks: func(b *batch) bool { return len(b.Waiting) > 0 },
}

func main() {
	id := flag.String("id", "n1", "this node, and the directory of its log")
	peers := flag.String("peers", "n1=127.0.0.1:7301,n2=127.0.0.1:7302,n3=127.0.0.1:7303", "all nodes")
	master := flag.String("master", "127.0.0.1:5050", "the Mesos master")
	listen := flag.String("listen", "127.0.0.1:8301", "the address for clients, who can run any command")
	ctx := context.Background()
	if flag.Parse(); flag.Arg(0) == "worker" {
		cfg, err := agent.ConfigFromEnv(os.Getenv)
		check(err)
		check(executor.Run(ctx, executor.Config{Mesos: cfg}, executor.Commands{Dir: cfg.Sandbox, MaxOutput: backend.MaxTaskResult}))
		return
	}
	cfg := raftstore.Config{NodeID: *id, DataDir: *id, BackgroundSnapshots: true}
	for peer := range strings.SplitSeq(*peers, ",") {
		id, addr, _ := strings.Cut(peer, "=")
		cfg.Peers = append(cfg.Peers, raftstore.Peer{ID: id, Addr: addr})
	}
	self, err := os.Executable() // the agents need it at the same path
	check(err)
	app := backend.Context{AppName: "batch", Conf: map[string]string{"spark.mesos.executor.checkpoint": "true"}}
	node, err := backend.Replicate(ctx, cfg, backend.Config{Master: *master, Context: app, Worker: &backend.Worker{Args: []string{self, "worker"}}}, program)
	check(err)
	check(node.Start(ctx))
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
			json.NewEncoder(w).Encode(jobs)
		}
	})
	go func() { check(http.ListenAndServe(*listen, nil)) }()
	for range time.Tick(5 * time.Second) {
		node.Fine.StartAgain(ctx) // does nothing unless Mesos has removed the framework, as after a long outage
	}
}

func check(err error) {
	if err != nil && !errors.Is(err, backend.ErrFrameworkRemoved) { // main recovers from that
		log.Fatal(err)
	}
}
