package zkmigrate

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	waitTimeout = time.Minute
	oldUUID     = "11111111-2222-3333-4444-555555555555" // of the Mesos in the samples
)

// sample returns a tree written by the dispatcher of that Spark version, by
// paths relative to its directory.
func sample(t testing.TB, version string) map[string][]byte {
	t.Helper()
	file, err := os.Open(filepath.Join("testdata", "tree-"+version+".tar.gz"))
	assert.NoError(t, err)
	defer file.Close()
	unzipped, err := gzip.NewReader(file)
	assert.NoError(t, err)
	out := make(map[string][]byte)
	for r := tar.NewReader(unzipped); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return out
		}
		assert.NoError(t, err)
		if out[strings.TrimSuffix(h.Name, ".bin")], err = io.ReadAll(r); err != nil {
			t.Fatal(err)
		}
	}
}

// treeOf returns what Read would return for a sample.
func treeOf(files map[string][]byte) *Tree {
	t := new(Tree)
	for name, data := range files {
		n := Node{Path: "/d/" + name, ID: path.Base(name), Data: data, Version: 1}
		switch path.Dir(name) {
		case "scheduler":
			t.FrameworkID = n
		case dirQueue:
			t.Queued = append(t.Queued, n)
		case dirLaunched:
			t.Launched = append(t.Launched, n)
		case dirRetry:
			t.Retrying = append(t.Retrying, n)
		}
	}
	return t
}

func dial(t testing.TB, server *fixture.ZooKeeper) *zookeeper.Conn {
	t.Helper()
	c, err := zookeeper.Dial(context.Background(), zookeeper.Config{Servers: []string{server.Addr()}})
	assert.NoError(t, err)
	return c
}

// store writes a sample to ZooKeeper. The directories contain data as well,
// like those that Curator creates.
func store(t testing.TB, server *fixture.ZooKeeper, dir string, files map[string][]byte) {
	t.Helper()
	c := dial(t, server)
	defer c.Close()
	var mkdir func(at string)
	mkdir = func(at string) {
		if at == "/" {
			return
		}
		mkdir(path.Dir(at))
		if err := c.Create(at, []byte("127.0.0.1")); err != nil && !errors.Is(err, zookeeper.ErrNodeExists) {
			t.Fatal(err)
		}
	}
	for name, data := range files {
		at := path.Join(dir, name)
		mkdir(path.Dir(at))
		assert.NoError(t, c.Create(at, data))
	}
}

// startNode starts a cluster of one node.
func startNode(t testing.TB, master string, conf map[string]string) (*node.Node, *client.Client) {
	t.Helper()
	properties := map[string]string{
		"spark.mesos.dispatcher.awaitMigration": "true", "spark.mesos.executor.home": "/opt/spark",
		"spark.mesos.dispatcher.queue.urgent": "2.5", "spark.home": "/opt/spark",
	}
	for k, v := range conf {
		if properties[k] = v; v == "" {
			delete(properties, k)
		}
	}
	n, err := node.Start(context.Background(), node.Config{
		ID: "n1", DataDir: t.TempDir(), RaftAddr: "127.0.0.1:7001", Peers: []node.Peer{{ID: "n1", Raft: "127.0.0.1:7001"}},
		RESTAddr: "127.0.0.1:0", WebUIAddr: "127.0.0.1:0", Master: master, Name: "new",
		Spark: sparkconf.New(properties), Env: func(string) (string, bool) { return "", false },
		Logger: slog.New(slog.DiscardHandler), Transport: new(raftstore.MemNetwork),
		Tune: func(d *dispatcher.Config, _ *raftstore.Config) {
			d.ReconcileAgain, d.Resubscribe, d.ReviveEvery = 50*time.Millisecond, 500*time.Millisecond, 10*time.Millisecond
		},
	})
	assert.NoError(t, err)
	c, err := client.New(client.Config{Servers: []string{n.RESTURL()}})
	assert.NoError(t, err)
	t.Cleanup(func() {
		c.Close()
		if err := n.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return n, c
}

func startMesos(t testing.TB, o localmesos.Options) *localmesos.Mesos {
	t.Helper()
	o.UpdateRetry, o.AllocationInterval = 100*time.Millisecond, 5*time.Millisecond
	return localmesos.ForTest(t, o)
}

func awaitState(t testing.TB, n *node.Node, id string, want ...fsm.DriverState) *fsm.Driver {
	t.Helper()
	var d *fsm.Driver
	testutil.WaitUntil(t, id+" reaches an expected state", func() bool {
		var known bool
		if d, known = n.State().Driver(id); known {
			if slices.Contains(want, d.State) {
				return true
			}
		}
		return false
	})
	return d
}

// launchAsOld registers a framework like the old dispatcher, launches the given
// shell commands as tasks, and disconnects. It returns the framework id.
func launchAsOld(t *testing.T, m *localmesos.Mesos, commands map[string]string) string {
	t.Helper()
	info, err := scheduler.Framework{User: "root", Name: "old", FailoverTimeout: time.Hour, Checkpoint: true}.Info()
	assert.NoError(t, err)
	d, err := scheduler.New(scheduler.Config{Master: m.Addr(), Framework: info, Logger: slog.New(slog.DiscardHandler)})
	assert.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- d.Run(ctx) }()
	frameworkID, running := "", 0
	for running < len(commands) {
		select {
		case e := <-d.Events():
			switch e := e.(type) {
			case scheduler.EventSubscribed:
				frameworkID = e.FrameworkID
			case scheduler.EventOffers:
				launchAll(ctx, t, d, e.Offers[0], commands)
			case scheduler.EventUpdate:
				if e.Status.GetState() == mesos.TASK_RUNNING {
					running++
				}
				_ = d.Acknowledge(ctx, e.Status.AgentID.GetValue(), e.Status.TaskID.Value, e.Status.UUID)
			}
		case err := <-ended:
			t.Fatalf("the old dispatcher ended early: %v", err)
		}
	}
	cancel()
	<-ended
	return frameworkID
}

func launchAll(ctx context.Context, t *testing.T, d *scheduler.Client, o mesos.Offer, commands map[string]string) {
	t.Helper()
	var tasks []mesos.TaskInfo
	for id, command := range commands {
		cpus, mem := 1.0, 64.0
		scalar := mesos.SCALAR
		tasks = append(tasks, mesos.TaskInfo{
			Name: id, TaskID: mesos.TaskID{Value: id}, AgentID: o.AgentID,
			Command: &mesos.CommandInfo{Value: &command},
			Resources: []mesos.Resource{
				{Name: "cpus", Type: &scalar, Scalar: &mesos.Value_Scalar{Value: cpus}, AllocationInfo: o.AllocationInfo},
				{Name: "mem", Type: &scalar, Scalar: &mesos.Value_Scalar{Value: mem}, AllocationInfo: o.AllocationInfo},
			},
		})
		delete(commands, id)
	}
	if err := d.Accept(ctx, []string{o.ID.Value}, tasks, 0); err != nil {
		t.Error(err)
	}
}

// moved returns a sample as if it came from the Mesos with this id.
func moved(files map[string][]byte, uuid string) map[string][]byte {
	out := make(map[string][]byte, len(files))
	for name, data := range files {
		out[name] = bytes.ReplaceAll(data, []byte(oldUUID), []byte(uuid))
	}
	return out
}

func lines(all []Line) (ids []string) {
	for _, l := range all {
		ids = append(ids, l.ID[len(l.ID)-4:])
	}
	return ids
}

// memory is a cluster that accepts everything.
type memory struct{ batches []int }

func (m *memory) Cluster(context.Context) (*api.Cluster, error) { return &api.Cluster{}, nil }
func (m *memory) ImportRecord(context.Context) (*importapi.Record, error) {
	return &importapi.Record{}, nil
}
func (m *memory) Drivers(context.Context, client.ListOptions) iter.Seq2[api.Summary, error] {
	return func(func(api.Summary, error) bool) {}
}
func (m *memory) Import(_ context.Context, r importapi.Request) (*importapi.Response, error) {
	m.batches = append(m.batches, len(r.Drivers))
	if raw, _ := json.Marshal(r); len(raw) > maxBatchBytes+maxBatchBytes/2 {
		return nil, errors.New("too large")
	}
	out := &importapi.Response{Complete: r.Complete}
	for _, d := range r.Drivers {
		out.Drivers = append(out.Drivers, importapi.DriverOutcome{ID: d.ID, Outcome: importapi.Imported})
	}
	return out, nil
}
