package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// stands enters the master at addr into the election; the returned function
// withdraws it.
func stands(t *testing.T, server *fixture.ZooKeeper, addr string) (resign func()) {
	t.Helper()
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	c, err := zookeeper.Dial(context.Background(), zookeeper.Config{Servers: []string{server.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Create("/mesos", nil); err != nil {
		t.Log(err) // the second master finds it
	}
	info := fmt.Sprintf(`{"address":{"hostname":%q,"ip":%q,"port":%s},"hostname":%q,"pid":"master@%s","port":%s}`, host, host, port, host, addr, port)
	if _, err := c.CreateEphemeral("/mesos/json.info_", []byte(info)); err != nil {
		t.Fatal(err)
	}
	return c.Close
}

// restrict lets only this user read the election.
func restrict(t *testing.T, server *fixture.ZooKeeper, user, password string) {
	t.Helper()
	c, _, err := zk.Connect([]string{server.Addr()}, 10*time.Second, zk.WithLogInfo(false))
	assert.NoError(t, err)
	defer c.Close()
	assert.Must(c.SetACL("/mesos", zk.DigestACL(zk.PermAll, user, password), -1))
}

func TestNodeFollowsTheElectionInARealZooKeeper(t *testing.T) {
	t.Run("public", func(t *testing.T) { testElection(t, false) })
	t.Run("private", func(t *testing.T) { testElection(t, true) })
}

func testElection(t *testing.T, private bool) {
	server := fixture.RequireZooKeeper(t)
	mesos := localmesos.ForTest(t, localmesos.Options{Standbys: []string{"127.0.0.1:0"}, UpdateRetry: 100 * time.Millisecond})
	resign := stands(t, server, mesos.Addrs()[0])
	defer stands(t, server, mesos.Addrs()[1])()

	// A spark-submit that records its arguments.
	home, seen := t.TempDir(), filepath.Join(t.TempDir(), "seen")
	script := "#!/bin/sh\necho \"$@\" >> " + seen + "\nexec sleep 1000\n"
	if err := os.MkdirAll(filepath.Join(home, "bin"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(home, "bin", "spark-submit"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	jar := filepath.Join(home, "app.jar")
	if err := os.WriteFile(jar, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	const password = "not-to-be-shown"
	master := "zk://user:" + password + "@" + server.Addr() + "/mesos"
	driversMaster := "zk://" + server.Addr() + "/mesos"
	if private {
		restrict(t, server, "user", password)
		driversMaster = mesos.Addrs()[0]
	}
	n, err := node.Start(context.Background(), node.Config{
		ID: "n1", DataDir: t.TempDir(), RaftAddr: "127.0.0.1:7001", Peers: []node.Peer{{ID: "n1", Raft: "127.0.0.1:7001"}},
		RESTAddr: "127.0.0.1:0", WebUIAddr: "127.0.0.1:0", Master: master, Name: "zk",
		Spark: sparkconf.New(map[string]string{"spark.mesos.executor.home": home, "spark.home": home}),
		Env:   func(string) (string, bool) { return "", false }, Logger: slog.New(slog.DiscardHandler), Transport: new(raftstore.MemNetwork),
		Tune: func(d *dispatcher.Config, _ *raftstore.Config) {
			d.ReconcileAgain, d.ReviveEvery = 50*time.Millisecond, 10*time.Millisecond
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close(context.Background()) })

	subscribedAt := func(addr string) func() bool {
		return func() bool {
			fw := n.State().Framework()
			return n.LeaderStatus().Subscribed && fw.State == fsm.FrameworkSubscribed && strings.HasSuffix(fw.Master, addr)
		}
	}
	testutil.WaitUntil(t, "subscribed to the leading master", subscribedAt(mesos.Addrs()[0]))
	run := func() {
		t.Helper()
		r, err := n.Service().Submit(t.Context(), launch.Submission{
			AppResource: "file://" + jar, MainClass: "Main", Properties: map[string]string{"spark.app.name": "a", "spark.driver.memory": "64m"},
		}, dispatcher.Request{})
		if err != nil {
			t.Fatal(err)
		}
		testutil.WaitUntil(t, "the driver runs", func() bool {
			d, _ := n.State().Driver(r.DriverID)
			return d.State == fsm.DriverRunning
		})
	}
	run()
	testutil.WaitUntil(t, "spark-submit was called", func() bool {
		text, _ := os.ReadFile(seen)
		return strings.Contains(string(text), "--master mesos://"+driversMaster+" ")
	})

	// The first master loses the election, and for a moment there is no leader.
	mesos.StopMaster()
	testutil.WaitUntil(t, "the node reports that it is not subscribed, without the password", func() bool {
		_, checks := n.Ready(t.Context())
		text := fmt.Sprint(checks)
		if strings.Contains(text, password) {
			t.Fatalf("readiness checks = %s, want the password hidden", text)
		}
		return strings.Contains(text, "not subscribed to mesos at zk://user:***@")
	})
	resign()
	if err := mesos.FailoverTo(t.Context(), mesos.Addrs()[1]); err != nil {
		t.Fatal(err)
	}
	testutil.WaitUntil(t, "subscribed to the next master", subscribedAt(mesos.Addrs()[1]))
	run()
	if c := n.State().Counts(); c.Active != 2 {
		t.Errorf("%+v; two drivers should run", c)
	}
}
