package simulation

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// spareCopy restores a backup on a spare node, and restarts that while the cluster is down. It must never subscribe.
func (p *program) spareCopy(inj sim.Injection) {
	p.WaitFor(calmLimit, "the first subscription", func() error { // a copy of an earlier backup would not share the framework
		if fw := p.view().Framework(); fw.Master == "" {
			return fmt.Errorf("the framework is %+v", fw)
		}
		return nil
	})
	var backup bytes.Buffer
	p.insist(inj.RNG, "a backup", func(ctx context.Context, c *client.Client) error {
		backup.Reset()
		return c.SaveSnapshot(ctx, &backup)
	})
	network := p.Net.Start("spare")
	defer network.PowerOff()
	master := &watchedMaster{program: p, framework: p.view().Framework().ID}
	master.mesos.HTTP = &http.Client{Transport: &http.Transport{DialContext: netutil.DialFunc(network, net.Dialer{}), DisableKeepAlives: true}}
	var invalid error
	master.mesos.Credentials, invalid = mesosutil.NewCredentials("spark", credentials["spark"])
	listener, err := network.Listen("spare:5050")
	if err := errors.Join(invalid, err); err != nil {
		p.Failf("start the spare's master: %v", err)
		return
	}
	server := &http.Server{Handler: master}
	go func() { _ = server.Serve(listener) }()
	defer server.Close()

	ctx, cancel := p.WithTimeout(20 * time.Minute)
	defer cancel()
	cfg := node.Config{
		RESTAddr: "spare:7077", WebUIAddr: "spare:8081", Master: "spare:5050", Network: network, Backends: true,
		Spark: sparkconf.New(map[string]string{"spark.mesos.dispatcher.runJobsAsNodeUser": "true"}),
		REST:  rest.Config{Auth: rest.AuthConfig{AllowUnauthenticated: true}}, Env: func(string) (string, bool) { return "", false },
	}.WithRaft(raftstore.Config{
		NodeID: "spare", DataDir: p.T.TempDir(), BindAddr: "spare:7177", Peers: []raftstore.Peer{{ID: "spare", Addr: "spare:7177"}},
		Transport: network, Logger: slog.Default(),
	})
	withSpare := func(use func(*node.Node)) {
		spare, err := node.Start(ctx, cfg)
		if err != nil {
			p.Failf("start the spare node: %v", err)
			return
		}
		defer spare.Crash()
		use(spare)
	}
	withSpare(func(spare *node.Node) {
		p.WaitFor(time.Minute, "the restore", func() error { return spare.Store().RestoreSnapshot(ctx, bytes.NewReader(backup.Bytes())) })
		p.WaitFor(calmLimit, "the copy to yield", func() error {
			if fw := spare.State().Framework(); !fw.Retired {
				return fmt.Errorf("its framework is %+v", fw)
			}
			return nil
		})
	})
	master.seen.Store(true)
	defer p.Stop(sim.Kill, p.Hosts()...)()
	withSpare(func(*node.Node) { p.Sleep(3 * time.Second) })
}

// watchedMaster is the spare node's way to Mesos. A copy may take over if its first look finds the cluster gone. So
// until it has seen the cluster, the master is unavailable during the cluster's faults.
type watchedMaster struct {
	*program
	mesos     mesosapi.Client
	framework string
	seen      atomic.Bool
}

func (m *watchedMaster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	if bytes.Contains(body, []byte(m.framework)) && bytes.Contains(body, []byte("ha-dispatcher.cluster")) {
		m.Failf("a copy of the cluster subscribes as its framework")
	}
	if r.URL.Path == "/master/redirect" {
		http.Redirect(w, r, "//"+m.program.mesos.Addr(), http.StatusTemporaryRedirect)
		return
	}
	var reply json.RawMessage
	relay := mesosapi.Master{Call: func(ctx context.Context, _, path string, call []byte, into any) error {
		return errors.Join(m.mesos.Call(ctx, "http://"+m.program.mesos.Addr()+path, call, &reply), json.Unmarshal(reply, into))
	}}
	f, err := relay.FromList(r.Context(), m.framework)
	if r.URL.Path != "/api/v1" || err != nil || (!f.Connected && !m.seen.Load()) {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	_ = json.NewEncoder(w).Encode(reply) // the spare may have stopped
}
