package raftstore_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestMain(m *testing.M) {
	// The tests mostly wait. The command line can still lower this.
	if err := flag.Set("test.parallel", "4"); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/ha-dispatcher/ha-dispatcher/internal/test/diskfault.supervise"))
}

// list is the machine of these tests. It keeps every command in order and returns
// the number of commands so far. Immutable prefixes make snapshots O(1).
type list struct {
	mu   sync.Mutex
	cmds [][]byte
	old  atomic.Bool // doesn't know commands that start with "new"
}

var (
	_ raftstore.CommandChecker  = (*list)(nil)
	_ raftstore.Deterministic   = (*list)(nil)
	_ raftstore.RestorePreparer = (*list)(nil)
)

func (l *list) CheckCommand(data []byte) error {
	if l.old.Load() && bytes.HasPrefix(data, []byte("new")) {
		return errors.New("a command of the future")
	}
	return nil
}

func (l *list) Apply(e raftstore.Entry) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cmds = append(l.cmds, e.Data)
	return fmt.Appendf(nil, "%d", len(l.cmds))
}

func (l *list) all() [][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cmds[:len(l.cmds):len(l.cmds)]
}

func (l *list) Snapshot() (raftstore.Snapshot, error) { return listSnapshot(l.all()), nil }

func (l *list) DeterministicSnapshot() (raftstore.Snapshot, error) { return l.Snapshot() }

func (l *list) Restore(r io.Reader) error {
	cmds, err := readList(r)
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.cmds = cmds
	l.mu.Unlock()
	return nil
}

func (l *list) PrepareRestore(_ raftstore.ArchiveMeta, _ string, r io.Reader) (raftstore.Snapshot, error) {
	cmds, err := readList(r)
	return listSnapshot(cmds), err
}

func readList(r io.Reader) (cmds [][]byte, err error) {
	for {
		var n [4]byte
		if _, err := io.ReadFull(r, n[:]); err == io.EOF {
			return cmds, nil
		} else if err != nil {
			return nil, err
		}
		b := make([]byte, binary.BigEndian.Uint32(n[:]))
		if _, err := io.ReadFull(r, b); err != nil {
			return nil, err
		}
		cmds = append(cmds, b)
	}
}

// bytes returns the state as a snapshot, for comparison.
func (l *list) bytes() []byte {
	var b bytes.Buffer
	listSnapshot(l.all()).WriteTo(&b)
	return b.Bytes()
}

type listSnapshot [][]byte

func (s listSnapshot) Release() {}
func (s listSnapshot) WriteTo(w io.Writer) (total int64, err error) {
	for _, c := range s {
		n, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(c))), c...))
		total += int64(n)
		if err != nil {
			return total, err
		}
	}
	return total, nil
}

type (
	cluster = storetest.Cluster[*list]
	node    = storetest.Node[*list]
)

// newCluster starts nodes with a list each, in parallel with other tests. It is for tests that need real sockets or real time.
func newCluster(t *testing.T, opts storetest.Options) *cluster {
	t.Helper()
	t.Parallel()
	return storetest.New(t, func() *list { return &list{} }, steady(opts))
}

// steady gives a cluster timers that outlast a pause of the test process, so that its leader stays in
// office unless the test removes it. Tune can still choose other timers.
func steady(opts storetest.Options) storetest.Options {
	const long = 3 * time.Second
	return withProfile(raftstore.Profile{Name: "steady", Heartbeat: long, Election: long, Lease: long}, opts)
}

func withProfile(p raftstore.Profile, opts storetest.Options) storetest.Options {
	return withDefault(func(cfg *raftstore.Config) { cfg.Profile = p }, opts)
}

// withDefault calls set before opts.Tune.
func withDefault(set func(*raftstore.Config), opts storetest.Options) storetest.Options {
	tune := opts.Tune
	opts.Tune = func(cfg *raftstore.Config) {
		set(cfg)
		if tune != nil {
			tune(cfg)
		}
	}
	return opts
}

// meters holds the metrics of each node by its id.
type meters map[string]*prometheus.Registry

func (m meters) attach(cfg *raftstore.Config) {
	if m[cfg.NodeID] == nil {
		m[cfg.NodeID] = prometheus.NewRegistry()
	}
	cfg.Registerer = m[cfg.NodeID]
}

// sum returns a metric's sum over all nodes.
func (m meters) sum(t *testing.T, name string) (sum float64) {
	t.Helper()
	found := false
	for _, r := range m {
		families, err := r.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			if f.GetName() != name {
				continue
			}
			found = true
			for _, v := range f.Metric {
				sum += v.GetCounter().GetValue() + v.GetGauge().GetValue()
			}
		}
	}
	if !found {
		t.Fatalf("no metric %s", name)
	}
	return sum
}

// connected waits until all running nodes are connected to each other.
func connected(t *testing.T, c *cluster) {
	t.Helper()
	up := make(map[string]bool)
	for _, n := range c.Running() {
		up[n.ID] = true
	}
	c.Until("all nodes to be connected", func() bool {
		for _, n := range c.Running() {
			for _, m := range n.Store().Status().Members {
				if !m.Healthy && up[m.ID] {
					return false
				}
			}
		}
		return true
	})
}
