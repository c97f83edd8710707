package node_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, testutil.IgnoreClosing) }

var driver = api.CreateRequest{SparkProperties: map[string]string{
	"spark.app.name": "d", "spark.mesos.dispatcher.command": "true", "spark.db.password": "hunter2",
}}

func config(t *testing.T) node.Config {
	return node.Config{
		Raft:   raftstore.Config{NodeID: "n1", DataDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)},
		Master: mesostest.Start(t, mesostest.Options{Simulated: true}).Addr(), RESTAddr: "127.0.0.1:0",
	}
}

func start(t *testing.T, cfg node.Config) *node.Node {
	n := assert.Must(node.Start(t.Context(), cfg))
	t.Cleanup(n.Crash)
	if err := n.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	return n
}

func connect(t *testing.T, n *node.Node, cfg client.Config) *client.Client {
	cfg.Servers = []string{n.URL()}
	c := assert.Must(client.New(cfg))
	t.Cleanup(c.Close)
	return c
}

func TestANodeKeepsItsDriversAndHidesTheirSecrets(t *testing.T) {
	cfg := config(t)
	n := start(t, cfg)
	id := assert.Must(connect(t, n, client.Config{}).Submit(t.Context(), driver, client.NewKey())).SubmissionID
	n.Crash()

	registry := prometheus.NewRegistry()
	cfg.Raft.Registerer = registry
	n = start(t, cfg)
	c := connect(t, n, client.Config{})
	shown := string(assert.Must(json.Marshal(assert.Must(c.Get(t.Context(), id)))))
	assert.NotContains(t, shown, "hunter2")
	assert.Contains(t, shown, "spark.db.password")
	assert.Must(c.Apps(t.Context()))
	testutil.WaitUntil(t, "all command sets", func() bool { return n.Store().Status().MinVersion == fsm.CommandVersion })
	if len(assert.Must(registry.Gather())) == 0 {
		t.Error("the program's registry has no metrics")
	}
	for range 2 {
		if err := n.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

func TestANodeOnAnyPortAdvertisesThatPort(t *testing.T) {
	if addr := start(t, config(t)).Store().Address(); strings.HasSuffix(addr, ":0") {
		t.Errorf("other nodes would dial %s", addr)
	}
}

func TestANodeServesTLSAndRequiresAToken(t *testing.T) {
	const token = "0123456789abcdef0123456789abcdef"
	cfg, ca := config(t), storetest.NewAuthority(t)
	cfg.Raft.TLS = ca.Issue(t.TempDir(), "n1")
	cfg.TLS = rest.TLSConfig{CertFile: cfg.Raft.TLS.CertFile, KeyFile: cfg.Raft.TLS.KeyFile}
	cfg.Properties = map[string]string{"spark.mesos.dispatcher.taskUser": "jobs"}
	cfg.Auth.TokenFile = filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(cfg.Auth.TokenFile, []byte("ann:"+token+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n := start(t, cfg)
	if !strings.HasPrefix(n.URL(), "https://") {
		t.Errorf("the URL is %s", n.URL())
	}
	secure := &tls.Config{RootCAs: ca.Pool()}
	assert.Must(connect(t, n, client.Config{TLS: secure, Token: token}).Submit(t.Context(), driver, client.NewKey()))
	var refusal *client.APIError
	_, err := connect(t, n, client.Config{TLS: secure}).Submit(t.Context(), driver, "")
	if !errors.As(err, &refusal) {
		t.Fatalf("without a token: got the error %v, want an APIError", err)
	}
	assert.Equal(t, "the status without a token", refusal.Status, 401)
}

func TestWaitReadySaysWhatIsMissing(t *testing.T) {
	cfg := config(t)
	cfg.Join = true
	n := assert.Must(node.Start(t.Context(), cfg))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := n.WaitReady(ctx)
	assert.ErrorIs(t, "waiting without a cluster", err, context.Canceled)
	assert.ErrorContains(t, err, "leader")
	n.Crash()
	if err := n.WaitReady(t.Context()); !errors.Is(err, raftstore.ErrClosed) {
		t.Errorf("after the end: %v", err)
	}
}

func TestAPortInUseIsNamed(t *testing.T) {
	cfg := config(t)
	cfg.WebAddr = strings.TrimPrefix(start(t, cfg).URL(), "http://")
	if _, err := node.Start(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "Config.WebAddr") {
		t.Errorf("Start = %v, want an error that names Config.WebAddr", err)
	}
}

// laterRelease is a machine that accepts commands which this release does not know.
type laterRelease struct{ replica.Machine }

var _ raftstore.CommandChecker = laterRelease{}

func (laterRelease) CheckCommand([]byte) error    { return nil }
func (laterRelease) Apply(raftstore.Entry) []byte { return nil }

func TestCloseSaysWhyTheNodeHasStopped(t *testing.T) {
	cfg := config(t)
	c := storetest.New(t, func() laterRelease { return laterRelease{replica.Machine{State: fsm.New()}} }, storetest.Options{
		Nodes: 1, Tune: func(r *raftstore.Config) { r.Version = fsm.CommandVersion },
	})
	leader, other := c.Leader(), c.Add()
	other.Crash()
	cfg.Raft, cfg.Join = other.Config(), true
	n := assert.Must(node.Start(t.Context(), cfg))
	c.Try("the join", func(ctx context.Context) error {
		return leader.Store().Join(ctx, raftstore.Peer{ID: other.ID, Addr: other.Addr}, false)
	})
	leader.Propose([]byte{0x08, 0xc8, 0x01}) // command 200
	c.Until("the node to stop", func() bool { return n.Store().Err() != nil })
	if err := n.Close(t.Context()); !errors.Is(err, n.Store().Err()) {
		t.Errorf("got %v, want %v", err, n.Store().Err())
	}
}
