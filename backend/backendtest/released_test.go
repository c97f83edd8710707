package backendtest_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// batch is the state in replicate-tasks. A task's key says what it did: runs-1 and runs-2 were still running.
type batch struct {
	Waiting map[string]bool
	Events  map[string][]backend.TaskEvent // by key
	Stop    []int64
}

type batchCommand struct {
	Add, Kill string
	Task      *backend.TaskEvent
}

type batchNode = backend.Framework[batch, batchCommand, int]

func (b *batch) apply(c batchCommand) (int, error) {
	if b.Events == nil {
		b.Waiting, b.Events = map[string]bool{}, map[string][]backend.TaskEvent{}
	}
	switch {
	case c.Task != nil:
		delete(b.Waiting, c.Task.Key)
		b.Events[c.Task.Key] = append(b.Events[c.Task.Key], *c.Task)
	case c.Kill != "":
		b.Stop = append(b.Stop, b.Events[c.Kill][0].ID)
	default:
		b.Waiting[c.Add] = true
	}
	return len(b.Waiting), nil
}

// batchProgram launches nothing new.
var batchProgram = backend.Program[batch, batchCommand, int]{
	Apply:    (*batch).apply,
	OnTask:   func(t backend.TaskEvent) batchCommand { return batchCommand{Task: &t} },
	HasTasks: func(*batch) bool { return false },
	Kill:     func(b *batch) []int64 { return slices.Clone(b.Stop) },
	Schedule: func(*batch, []backend.WorkerOffer) []backend.TaskDescription { return nil },
}

// withReleasedTasks runs a test on a copy of replicate-tasks, for each release whose data has it.
func withReleasedTasks(t *testing.T, test func(ctx context.Context, t *testing.T, dir string)) {
	t.Parallel()
	const folder = "replicate-tasks"
	for _, r := range released.With(t, folder) {
		t.Run(r.Commit, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			test(ctx, t, released.Folder(t, r.Commit, folder))
		})
	}
}

// batchConfig returns the configuration of a cluster on a new network.
func batchConfig(ids ...string) raftstore.Config {
	node := raftstore.Config{MachineName: "batch", Version: 1, Transport: &raftstore.MemNetwork{}, Logger: slog.New(slog.DiscardHandler)}
	for _, id := range ids {
		node.Peers = append(node.Peers, raftstore.Peer{ID: id, Addr: id})
	}
	return node
}

// openBatch opens some nodes of a cluster, but doesn't start their backends.
func openBatch(t *testing.T, node raftstore.Config, dir, master string, ids ...string) (nodes []*batchNode) {
	t.Helper()
	for _, id := range ids {
		node.NodeID, node.DataDir = id, filepath.Join(dir, id)
		n, err := backend.Replicate(t.Context(), node, backend.Config{
			Master: master, Worker: &backend.Worker{Args: []string{"/bin/sh", "-c", `exec "$HOME/worker"`}},
			Context: backend.Context{AppName: "batch", Conf: map[string]string{"spark.mesos.executor.checkpoint": "true"}},
		}, batchProgram)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(n.Crash)
		released.AcceptLogic(t.Context(), n)
		nodes = append(nodes, n)
	}
	return nodes
}

// wantBatch compares the program's state with a file, and checks that the backend knows the running tasks.
func wantBatch(ctx context.Context, t *testing.T, n *batchNode, file string, running int) {
	t.Helper()
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var got []byte
	if err := n.Read(ctx, func(b *batch) { got, _ = json.Marshal(b) }); err != nil {
		t.Fatal(err)
	}
	var recorded, today any
	if err := errors.Join(json.Unmarshal(want, &recorded), json.Unmarshal(got, &today)); err != nil {
		t.Fatal(err)
	}
	if changes := released.Changes("state", recorded, today); changes != nil {
		t.Error(strings.Join(changes, "\n"))
	}
	if s := n.Fine.Status(); s.Live != running || s.Running != running || len(s.AgentExecutors) != 1 || s.ApplicationID == "" {
		t.Errorf("got %+v, want a registered framework with %d running tasks in one executor", s, running)
	}
}

func TestReleasedTasksSurviveARestart(t *testing.T) {
	withReleasedTasks(t, func(ctx context.Context, t *testing.T, dir string) {
		all := []string{"n1", "n2", "n3"}
		nodes := openBatch(t, batchConfig(all...), dir, mesostest.Start(t, mesostest.Options{}).Addr(), all...)
		for _, n := range nodes {
			wantBatch(ctx, t, n, filepath.Join(dir, "state.json"), 2)
		}

		// This Mesos doesn't know the two tasks, so each must end once, as lost and with its key.
		var starts errgroup.Group
		for _, n := range nodes {
			starts.Go(func() error { return n.Start(ctx) })
		}
		if err := starts.Wait(); err != nil {
			t.Fatal(err)
		}
		var events map[string][]backend.TaskEvent
		err := nodes[1].Wait(ctx, func(b *batch) bool {
			events = maps.Clone(b.Events)
			return len(events["runs-1"]) > 1 && len(events["runs-2"]) > 1
		})
		if err != nil {
			t.Fatal(err)
		}
		for key, got := range events {
			if len(got) != 2 || (got[1].State == mesosutil.TaskLost) != strings.HasPrefix(key, "runs") {
				t.Errorf("task %s: got %+v, want one launch and one end, which is a loss only if it was running", key, got)
			}
		}
	})
}

func TestReleasedTasksSurviveOutages(t *testing.T) {
	testutil.Slow(t)
	for _, o := range released.Outages {
		t.Run(o.Name, func(t *testing.T) {
			withReleasedTasks(t, func(_ context.Context, t *testing.T, dir string) {
				o.Prepare(t, dir, released.LatestSnapshot(t, dir, "n2"))
				master := netutil.ReserveAddr(t)
				synctest.Test(t, func(t *testing.T) { surviveOutage(t, o, dir, master) })
			})
		})
	}
}

// surviveOutage checks the state of the nodes that are up, and that the late one catches up with a further command.
func surviveOutage(t *testing.T, o released.Outage, dir, master string) {
	t.Cleanup(func() { time.Sleep(time.Minute) }) // raft's goroutines finish their backoff after a shutdown
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cfg, file := batchConfig("n1", "n2", "n3"), filepath.Join(dir, o.StateFile())
	running := 2
	if o.LosesTail {
		running = 1
	}
	up := openBatch(t, cfg, dir, master, o.Up...)
	for _, n := range up {
		wantBatch(ctx, t, n, file, running)
	}
	_, err := up[0].Do(ctx, batchCommand{Add: "new"})
	assert.NoError(t, err)
	var state []byte
	assert.NoError(t, up[0].Read(ctx, func(b *batch) { state, err = json.Marshal(b) }))
	assert.NoError(t, errors.Join(err, os.WriteFile(file, state, 0o600)))
	assert.Contains(t, string(state), `"new":true`)
	wantBatch(ctx, t, openBatch(t, cfg, dir, master, o.Late)[0], file, running)
}

func TestReleasedTasksSurviveARestore(t *testing.T) {
	withReleasedTasks(t, func(ctx context.Context, t *testing.T, dir string) {
		archive, err := os.ReadFile(filepath.Join(dir, "archive.snap"))
		if err != nil {
			t.Fatal(err)
		}
		n := openBatch(t, batchConfig("new"), dir, netutil.ReserveAddr(t), "new")[0]
		if err := n.Read(ctx, func(*batch) {}); err != nil { // waits for the election
			t.Fatal(err)
		}
		if err := n.RestoreSnapshot(ctx, bytes.NewReader(archive)); err != nil {
			t.Fatal(err)
		}
		wantBatch(ctx, t, n, filepath.Join(dir, "archive.json"), 1)
	})
}
