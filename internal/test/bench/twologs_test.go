package bench_test

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// twoLogsNode is the variable that makes this program the baseline of TestRealFramework.
const twoLogsNode = "BENCH_TWO_LOGS_NODE"

// serveTwoLogs is examples/library/batch without backend.Replicate: its jobs are in one log, and its backend is in
// another. With the argument "worker", it is the executor.
func serveTwoLogs() {
	id := flag.String("id", "", "this node, and the prefix of its directories")
	peers := flag.String("peers", "", "the members of the jobs' log")
	backendPeers := flag.String("backend-peers", "", "the members of the backend's log")
	master := flag.String("master", "", "the Mesos master")
	listen := flag.String("listen", "127.0.0.1:8301", "the address for clients, who can run any command")
	ctx := context.Background()
	if flag.Parse(); flag.Arg(0) == "worker" {
		cfg, err := agent.ConfigFromEnv(os.Getenv)
		must(err)
		must(executor.Run(ctx, executor.Config{Mesos: cfg}, executor.Commands{Dir: cfg.Sandbox, MaxOutput: backend.MaxTaskResult}))
		return
	}
	node, err := raftstore.Replicate(ctx, raftstore.Config{
		NodeID: *id, DataDir: *id + "-jobs", Peers: parsePeers(*peers), BackgroundSnapshots: true,
	}, (*batch).apply)
	must(err)
	state := fsm.New()
	store, err := raftstore.Open(ctx, raftstore.Config{
		NodeID: *id, DataDir: *id + "-backend", Peers: parsePeers(*backendPeers), Version: fsm.CommandVersion,
	}, replica.Machine{State: state})
	must(err)
	s := &batchScheduler{node: node, idle: make(chan struct{}, 1), ended: make(chan struct{}, 1)}
	self, err := os.Executable() // the agents need it at the same path
	must(err)
	fineBackend, err := backend.NewFine(backend.Config{
		State: state, Log: store, Scheduler: s,
		Master: *master, Worker: &backend.Worker{Args: []string{self, "worker"}, Env: map[string]string{twoLogsNode: "1"}},
		Context: backend.Context{AppName: "batch", Conf: map[string]string{"spark.mesos.executor.checkpoint": "true"}},
	})
	must(err)
	must(fineBackend.Start(ctx))
	go s.commitEnds()
	go s.reviveWhenBusy(ctx, fineBackend)
	serveJobs(*listen, node)
}

// serveJobs serves the routes of examples/library/batch: PUT /jobs adds jobs, and GET /jobs lists them.
func serveJobs(addr string, node *raftstore.Replicated[batch, batchCommand, int]) {
	http.HandleFunc("PUT /jobs", func(w http.ResponseWriter, r *http.Request) {
		var c batchCommand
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
	must(http.ListenAndServe(addr, nil))
}

// parsePeers parses a comma-separated list of id=host:port.
func parsePeers(list string) (peers []raftstore.Peer) {
	for peer := range strings.SplitSeq(list, ",") {
		id, addr, _ := strings.Cut(peer, "=")
		peers = append(peers, raftstore.Peer{ID: id, Addr: addr})
	}
	return peers
}

// job is a shell script with the outcome of its latest task.
type job struct {
	Script, Output, Message string
	State                   mesosutil.SparkTaskState
	Failures                int
}

// batch is the replicated state in the jobs' log.
type batch struct {
	Jobs    map[string]job
	Waiting map[string]bool  // the names of the jobs that need a task
	Live    map[int64]string // job names by task ID
	NextID  int64            // one more than the highest task ID launched so far
}

// batchCommand is an entry of the jobs' log. It adds jobs, or records that tasks were launched or have ended.
type batchCommand struct {
	Add    map[string]string    `json:",omitempty"` // scripts by job name
	Launch map[int64]string     `json:",omitempty"` // job names by task ID
	End    []backend.TaskUpdate `json:",omitempty"`
}

// apply executes c and returns the number of waiting jobs. A job is retried twice after failures, and without limit if
// its task is lost or killed.
func (b *batch) apply(c batchCommand) (int, error) {
	if b.Jobs == nil {
		b.Jobs, b.Waiting, b.Live = map[string]job{}, map[string]bool{}, map[int64]string{}
	}
	for name, script := range c.Add {
		if _, known := b.Jobs[name]; !known {
			b.Jobs[name], b.Waiting[name] = job{Script: script}, true
		}
	}
	for id, name := range c.Launch {
		j := b.Jobs[name]
		j.State = mesosutil.TaskLaunching
		b.Jobs[name], b.Live[id], b.NextID = j, name, max(b.NextID, id+1)
		delete(b.Waiting, name)
	}
	for _, u := range c.End {
		name, live := b.Live[u.ID]
		if !live { // a new leader may repeat an update
			continue
		}
		delete(b.Live, u.ID)
		j := b.Jobs[name]
		j.State = u.State
		j.Message = u.Message
		j.Output = strings.ToValidUTF8(string(u.Data), "?")
		switch {
		case u.State == mesosutil.TaskFailed && j.Failures < 2:
			j.Failures, b.Waiting[name] = j.Failures+1, true
		case u.State == mesosutil.TaskLost || u.State == mesosutil.TaskKilled:
			b.Waiting[name] = true
		}
		b.Jobs[name] = j
	}
	return len(b.Waiting), nil
}

// batchScheduler connects the jobs' log to the backend, which has a log of its own. It commits each launch to the jobs' log
// before the backend commits it, and each result before the backend acknowledges it to Mesos. Launches and results are
// committed in batches, and jobs are read from the local replica. If a commit fails, the process exits.
type batchScheduler struct {
	node   *raftstore.Replicated[batch, batchCommand, int]
	nextID int64         // the ID of the next task to launch
	idle   chan struct{} // has a value after HasTasks has returned false
	ended  chan struct{} // has a value after ends has grown

	mu       sync.Mutex           // guards the fields below
	ends     []backend.TaskUpdate // terminal updates that are not committed yet
	received []func()             // for each element of ends, the callback to call after its commit
}

var _ backend.AsyncScheduler = (*batchScheduler)(nil)

// Adopt reconciles the two logs when this node takes over. A launch that is in the jobs' log but never reached the
// backend's log is reported as lost, so that its job runs again.
func (s *batchScheduler) Adopt(a backend.Adoption) {
	var lost map[int64]string
	must(s.node.Read(context.Background(), func(b *batch) { lost, s.nextID = maps.Clone(b.Live), max(a.NextTaskID, b.NextID) }))
	for _, t := range slices.Concat(a.Live, a.Ended) {
		delete(lost, t.ID)
	}
	for id := range lost {
		s.StatusUpdate(backend.TaskUpdate{ID: id, State: mesosutil.TaskLost})
	}
}

// ResourceOffers assigns one offered core to each waiting job, as far as the cores go. It returns only when the
// launches are in the local replica, so the next call does not launch the same jobs again.
func (s *batchScheduler) ResourceOffers(_ context.Context, offers []backend.WorkerOffer) (tasks []backend.TaskDescription) {
	offers = slices.Clone(offers)
	launch := map[int64]string{}
	s.read(func(b *batch) {
		for name := range b.Waiting {
			for len(offers) > 0 && offers[0].Cores == 0 {
				offers = offers[1:]
			}
			if len(offers) == 0 {
				break
			}
			offers[0].Cores--
			data, _ := json.Marshal(executor.Command{Shell: "exec 2>&1; " + b.Jobs[name].Script})
			tasks = append(tasks, backend.TaskDescription{ID: s.nextID, Name: name, ExecutorID: offers[0].ExecutorID, Data: data})
			launch[s.nextID] = name
			s.nextID++
		}
	})
	if len(launch) > 0 {
		s.commit(batchCommand{Launch: launch})
		// This node may be a follower in the jobs' log, so its replica can lag behind the commit.
		must(s.node.Wait(context.Background(), func(b *batch) bool { return b.NextID >= s.nextID }))
	}
	return tasks
}

// StatusUpdateAsync queues a terminal update for commitEnds, which calls received after the commit. Other updates are
// not recorded.
func (s *batchScheduler) StatusUpdateAsync(u backend.TaskUpdate, received func()) {
	if u.State == mesosutil.TaskLaunching || u.State == mesosutil.TaskRunning {
		received()
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ends, s.received = append(s.ends, u), append(s.received, received)
	wake(s.ended)
}

// commitEnds commits the queued terminal updates. All that arrive during one commit share the next. It runs in its own
// goroutine.
func (s *batchScheduler) commitEnds() {
	for range s.ended {
		s.mu.Lock()
		ends, received := s.ends, s.received
		s.ends, s.received = nil, nil
		s.mu.Unlock()
		if len(ends) > 0 {
			s.commit(batchCommand{End: ends})
		}
		for _, done := range received {
			done()
		}
	}
}

// HasTasks reports whether any job is waiting. If none is, it signals reviveWhenBusy.
func (s *batchScheduler) HasTasks() (has bool) {
	if s.read(func(b *batch) { has = len(b.Waiting) > 0 }); !has {
		wake(s.idle)
	}
	return has
}

// reviveWhenBusy asks for offers again as soon as a job is waiting after HasTasks has returned false. It runs in its
// own goroutine.
func (s *batchScheduler) reviveWhenBusy(ctx context.Context, fine *backend.Fine) {
	for range s.idle {
		must(s.node.Wait(ctx, func(b *batch) bool { return len(b.Waiting) > 0 }))
		fine.ReviveOffers()
	}
}

// TaskRefused counts the task as failed.
func (s *batchScheduler) TaskRefused(t backend.TaskDescription, err error) {
	s.StatusUpdate(backend.TaskUpdate{ID: t.ID, State: mesosutil.TaskFailed, Message: err.Error()})
}

func (s *batchScheduler) StatusUpdate(u backend.TaskUpdate) { s.StatusUpdateAsync(u, func() {}) }
func (*batchScheduler) Initialize(backend.SchedulerBackend) {}
func (*batchScheduler) ExecutorAdded(_, _ string, _ int)    {}
func (*batchScheduler) ExecutorLost(_, _ string)            {}
func (*batchScheduler) Error(message string)                { log.Fatal(message) }

// read calls use with the local replica's state, which may be stale.
func (s *batchScheduler) read(use func(*batch)) {
	must(s.node.Wait(context.Background(), func(b *batch) bool { use(b); return true }))
}

// commit writes c to the jobs' log, and exits the process if that fails.
func (s *batchScheduler) commit(c batchCommand) {
	_, err := s.node.Do(context.Background(), c)
	must(err)
}

// wake signals the receiver of c without blocking. c must have a buffer.
func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
