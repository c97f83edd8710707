package operator_test

import (
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/port"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/wait"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestANodeJoinsOverTLSWithItsToken(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	later := time.Now().Add(time.Hour)
	root, err := certs.NewAuthority(later)
	check(err)
	ca, err := certs.ReadAuthority(root)
	check(err)
	served := make(chan error, 2)
	start := func(id, httpAddr, more string) *node {
		pair, err := ca.Issue(id, []string{"127.0.0.1"}, later)
		check(err)
		flags, cfg, err := parse(t, strings.Join([]string{
			"-node-id", id, "-data-dir", t.TempDir(), "-http-addr", httpAddr, "-token-file", writeFile(t, "ann:"+token), "-profile lan", more,
			"-tls-cert", writeFile(t, string(pair.Certificate)), "-tls-key", writeFile(t, string(pair.Key)),
			"-tls-ca", writeFile(t, string(ca.PEM())),
		}, " "))
		check(err)
		n, err := raftstore.Replicate(t.Context(), cfg, add)
		check(err)
		t.Cleanup(n.Crash)
		go func() { served <- flags.Serve(t.Context(), n.Store, nil) }()
		return n
	}
	addr := port.Addr(t)
	check(start("n1", addr, "-peers n1="+port.Addr(t)).WaitLeader(t.Context()))
	joiner := start("n2", port.Addr(t), "-raft-addr "+port.Addr(t)+" -join https://"+addr)
	wait.Until(t, "the join", func() bool { return len(served) > 0 || len(joiner.Status().Members) == 2 })
	if len(served) > 0 {
		t.Errorf("a node has stopped with %v", <-served)
	}
}
