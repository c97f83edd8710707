package bench_test

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/loadgen"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

const (
	submission = "submission"
	read       = "linearizable read"
)

// TestRealRequests compares submissions and reads with those of etcd, of a bare raft and of
// Spark's own dispatcher, and counts the acknowledged submissions that are lost.
func TestRealRequests(t *testing.T) {
	table := newTable(t, "requests")
	rows := make([][]any, 1)
	eachSyncDelay(t, func(t *testing.T, delay time.Duration) {
		loads := []load{{submission, 1}, {submission, 64}}
		if delay == 0 { // reads alone need no sync
			loads = append(loads, load{read, 64})
		}
		all := requestSystems(t, delay)
		for _, s := range all {
			table.note(s.versions...)
		}
		part := compare(t, all, loads)
		rows[0] = part[0]
		for _, row := range append(part[1:], losses(t, all)...) {
			row[0] = withDelay(row[0], delay)
			rows = append(rows, row)
		}
	})
	table.publish(rows)
}

// requestSystems starts ours and those of -against. With slow syncs, it leaves out the bare raft and Spark, to save time.
func requestSystems(t *testing.T, delay time.Duration) []system {
	onFastDisks := map[string]func(*testing.T) system{"raft": bare, "spark": sparks}
	all := []system{ours(t, "", delay)}
	for name := range strings.SplitSeq(*against, ",") {
		switch {
		case name == "etcd":
			all = append(all, etcd(t, delay))
		case filepath.IsAbs(name):
			all = append(all, ours(t, name, delay))
		case onFastDisks[name] == nil:
			t.Fatalf("-against has %q; use etcd, raft, spark, or the absolute path of a build of ha-dispatcher", name)
		case delay == 0:
			all = append(all, onFastDisks[name](t))
		}
	}
	return all
}

func losses(t *testing.T, all []system) (rows [][]any) {
	for _, s := range all {
		if s.verify != nil {
			v, err := s.verify()
			assert.NoError(t, err)
			rows = append(rows, []any{"lost, of the last acknowledged submissions", "", s.name, fmt.Sprintf("%d of %d", v.Lost, v.Acknowledged)})
		}
	}
	return rows
}

// dispatcher returns a system with Spark's submission protocol.
func dispatcher(t *testing.T, name string, url func() string, pids ...int) system {
	var cfg loadgen.Config
	var known []string
	return system{name: name, pids: pids, request: func(what string, l loadgen.Load) *loadgen.Stats {
		cfg = loadgen.Config{Servers: []string{url()}, Load: l}
		if what == read {
			cfg.Mode, cfg.IDs = loadgen.Status, known
		}
		r, err := loadgen.Run(t.Context(), cfg)
		assert.NoError(t, err)
		known = append(known, r.IDs...)
		if what == read {
			return r.Status
		}
		return r.Submit
	}, verify: func() (*loadgen.Verification, error) {
		return loadgen.Verify(t.Context(), cfg, known[max(0, len(known)-1000):])
	}}
}

// ours runs a build of ha-dispatcher, by default that of this tree, with a delay for each sync.
func ours(t *testing.T, build string, delay time.Duration) system {
	place := func(int) (string, []string) { return "127.0.0.1", fixture.SlowSyncs(delay) }
	c := start(t, devcluster.Options{Binary: build, Place: place})
	return dispatcher(t, cmp.Or(build, "ha-dispatcher"), func() string { return c.rest(c.leader()) }, c.pids()...)
}

// sparks is Spark's own dispatcher, with a real Mesos and ZooKeeper.
func sparks(t *testing.T) system {
	mesos, zooKeeper := realmesos.Require(t, realmesos.Options{Resources: tooSmall}), fixture.RequireZooKeeper(t)
	d := sparkfixture.RequireDispatcher(t, sparkfixture.DispatcherOptions{
		Master: mesos.Addr(), ZooKeeper: zooKeeper.Addr(), Dir: "/bench",
		WorkDir: t.TempDir(), Conf: []string{"spark.mesos.maxDrivers=10000000", "spark.mesos.retainedDrivers=10000000"},
	})
	s := dispatcher(t, "Spark's dispatcher", d.URL, d.PID())
	s.versions = []string{"Spark " + sparkfixture.Version3, mesosVersion(t, mesos), "ZooKeeper " + zooKeeper.Version()}
	return s
}

func bare(t *testing.T) system {
	leader, pids := three(t, func(i int, peers, clients []string) int {
		return run(t, []string{bareRaft + "=" + strings.Join(peers, ",")}, os.Args[0], t.TempDir(), peers[i], clients[i])
	}, func(url string) bool {
		r, err := http.Get(url + "/leader")
		return err == nil && r.Body.Close() == nil && r.StatusCode == http.StatusOK
	})
	s := dispatcher(t, "bare raft", func() string { return leader }, pids...)
	s.versions = raftVersions(t)
	return s
}

func etcd(t *testing.T, delay time.Duration) system {
	leader, pids := startEtcd(t, delay)
	c := newEtcdClient(leader)
	value := string(assert.Must(loadgen.UsualSubmission()))
	versions := []string{etcdVersion(t, leader)}
	return system{name: "etcd", pids: pids, versions: versions, request: func(what string, l loadgen.Load) *loadgen.Stats {
		prefix := fmt.Sprintf("driver-%d-", time.Now().UnixNano())
		return send(t, l, func(ctx context.Context, n int) error {
			if what == read {
				_, err := c.get(ctx, "driver")
				return err
			}
			return c.put(ctx, fmt.Sprintf("%s%08d", prefix, n), value)
		})
	}}
}

// sender is a loadgen.Client that all callers share.
type sender func(ctx context.Context, n int) error

func (s sender) Send(ctx context.Context, n int) (kind string, err error) { return "", s(ctx, n) }
func (s sender) Close()                                                   {}

func send(t *testing.T, l loadgen.Load, s sender) *loadgen.Stats {
	stats, _ := l.Run(t.Context(), func(int) loadgen.Client { return s })
	return stats[""]
}

// three starts three nodes, each with an address for the others and one for clients, and
// returns the URL of the leader.
func three(t *testing.T, node func(i int, peers, clients []string) int, leads func(url string) bool) (leader string, pids []int) {
	var peers, clients []string
	for range 3 {
		peers, clients = append(peers, netutil.ReserveAddr(t)), append(clients, netutil.ReserveAddr(t))
	}
	for i := range 3 {
		pids = append(pids, node(i, peers, clients))
	}
	until(t, "a leader", func() bool {
		for _, c := range clients {
			if leads("http://" + c) {
				leader = "http://" + c
			}
		}
		return leader != ""
	})
	return leader, pids
}
