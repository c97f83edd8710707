package operator_test

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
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
	log := assert.Must(os.Create(filepath.Join(t.TempDir(), "log")))
	t.Cleanup(func() { log.Close() })
	start := func(id, httpAddr, more string) *node {
		pair, err := ca.Issue(id, []string{"127.0.0.1"}, later)
		check(err)
		flags, cfg, err := parseWithLog(t, slog.NewTextHandler(log, nil), strings.Join([]string{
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
	addr := netutil.ReserveAddr(t)
	check(start("n1", addr, "-peers n1="+netutil.ReserveAddr(t)).WaitLeader(t.Context()))
	joiner := start("n2", netutil.ReserveAddr(t), "-raft-addr "+netutil.ReserveAddr(t)+" -join https://"+addr)
	testutil.WaitUntil(t, "the join", func() bool { return len(served) > 0 || len(joiner.Status().Members) == 2 })
	if len(served) > 0 {
		t.Fatalf("a node has stopped with %v", <-served)
	}
	testutil.WaitUntil(t, "the first node to warn about its flags", func() bool {
		return strings.Contains(string(assert.Must(os.ReadFile(log.Name()))), `replace -peers with -raft-addr and -join" node=n1`)
	})
}

func filesIn(dir, pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(dir, pattern))
	return paths
}

func TestAProgramKeepsItsOwnBackupFlags(t *testing.T) {
	set := flag.NewFlagSet("", flag.ContinueOnError)
	flags := operator.NewFlags(set)
	set.Int("backup-keep", 0, "")
	parseErr := set.Parse(strings.Fields("-node-id n1 -data-dir d -peers n1=127.0.0.1:1 -backup-keep 3"))
	_, err := flags.Config(raftstore.Config{})
	assert.ErrorIs(t, "the configuration from the flags", err, nil)
	assert.ErrorIs(t, "parsing the flags", parseErr, nil)
}

func TestServeSavesBackups(t *testing.T) {
	s, dir := newService(t, storetest.Options{Nodes: 1}), t.TempDir()
	flags, cfg, err := parse(t, "-node-id n1 -peers n1=127.0.0.1:1 -http-addr 127.0.0.1:0 -backup-dir "+dir+" -data-dir "+s.Nodes[0].Dir)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error)
	go func() { served <- flags.Serve(t.Context(), s.Nodes[0].Store(), nil) }()
	t.Cleanup(func() { <-served })
	testutil.WaitUntil(t, "a backup", func() bool { return len(filesIn(dir, "backup-*")) > 0 })
	s.online(0, "restored", "restore", "-yes", filesIn(dir, "backup-*")[0])
	if metrics, err := cfg.Registerer.(prometheus.Gatherer).Gather(); !strings.Contains(fmt.Sprint(metrics), "backup_last_success") {
		t.Errorf("got the metrics %v, %v; want those of backups", metrics, err)
	}
}

func TestServeLimitsConnectionsAndHeaders(t *testing.T) {
	s, addr := newService(t, storetest.Options{Nodes: 1}), netutil.ReserveAddr(t)
	flags, _, err := parse(t, "-node-id n1 -peers n1=127.0.0.1:1 -http-addr "+addr+" -data-dir "+s.Nodes[0].Dir)
	assert.NoError(t, err)
	flags.MaxConnections = 1
	served := make(chan error)
	go func() { served <- flags.Serve(t.Context(), s.Nodes[0].Store(), nil) }()
	t.Cleanup(func() { <-served })
	var idle net.Conn
	testutil.WaitUntil(t, "the port", func() bool {
		idle, err = net.Dial("tcp", addr)
		return err == nil
	})
	defer idle.Close()

	request := assert.Must(http.NewRequest(http.MethodGet, "http://"+addr+"/readyz", nil))
	request.Header.Set("Cookie", strings.Repeat("x", 70<<10))
	response := assert.Must(http.DefaultClient.Do(request))
	defer response.Body.Close()
	assert.Equal(t, "the status for a large header", response.StatusCode, http.StatusRequestHeaderFieldsTooLarge)
	_, _ = io.WriteString(idle, "GET /readyz HTTP/1.0\r\n\r\n") // it fails if the connection is known to be closed
	text, _ := io.ReadAll(idle)
	assert.Equal(t, "the response on the connection that has made room", string(text), "")
}

func TestAServiceSavesNeitherAnEmptyNorAPlainBackupByMistake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, keys := t.TempDir(), map[string]string{"n1": writeFile(t, strings.Repeat("A", 43)+"=")}
		if err := os.WriteFile(filepath.Join(dir, "backup-19990101T000000Z-another-n9-000001-00000000.snap"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		c := storetest.Replicate(t, add, storetest.Options{Nodes: 2, Loopback: simnet.Loopback(t), Tune: func(cfg *raftstore.Config) {
			cfg.EncryptionKeyFile = keys[cfg.NodeID]
		}})
		for _, n := range c.Nodes {
			flags, _, err := parse(t, "-raft-addr 127.0.0.1:1 -node-id "+n.ID+" -backup-dir "+dir+" -data-dir "+n.Dir)
			if err != nil {
				t.Fatal(err)
			}
			go flags.SaveBackups(t.Context(), n.Store())
		}
		time.Sleep(10 * time.Second)
		h := loggingHandler(t, c.Nodes[1].Store(), writeFile(t, "ann:"+token), io.Discard)
		status := serve(h, "GET /cluster/status", "Bearer "+token, "").Body.String()
		for _, want := range []string{"this cluster is empty", "although n1 encrypts", "it has no encryption key"} {
			if !strings.Contains(status, want) || strings.Contains(status, `"problem"`) {
				t.Errorf("got %s, want only a warning with %q", status, want)
			}
		}
		_, err := c.Leader().Inside().Do(c.Ctx(), 1)
		time.Sleep(5 * time.Second)
		if got := filesIn(dir, "backup-*-n[12]-*"); len(got) != 1 || !strings.Contains(got[0], "-n1-") {
			t.Errorf("got %q, %v; want one backup, of n1", got, err)
		}
	})
}

// The command line has no key while the cluster runs.
func TestEncryptedBackupsAreSetAsideOnlyIfTheyMayBeTheLastCopy(t *testing.T) {
	keys := writeFile(t, strings.Repeat("A", 43)+"=")
	s := newService(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.EncryptionKeyFile, cfg.Version = keys, 2 }})
	dir := t.TempDir()
	first, nightly := filepath.Join(dir, "first"), filepath.Join(dir, "nightly")
	s.online(0, "", "status", "-wait", "1m")
	s.online(0, "", "backup", first)
	s.Nodes[2].Stop()
	for range 3 {
		s.add(1)
		s.online(0, "", "backup", nightly)
	}
	longAgo := time.Unix(1e8, 0)
	if err := os.Chtimes(first, longAgo, longAgo); err != nil {
		t.Fatal(err)
	}
	s.online(0, "before-restore.kept-", "restore", "-yes", first)
	st, err := os.Stat(filesIn(dir, ".before-restore*")[0])
	assert.ErrorIs(t, "looking at the copy", err, nil)
	if !st.ModTime().After(longAgo) {
		t.Errorf("the modification time of the copy: got %v, want one after %v, or a cleanup by age would delete it at once", st.ModTime(),
			longAgo)
	}
	s.online(0, "has restored a backup since", "backup", nightly)
	s.online(0, "", "backup", nightly)
	offline := []string{"backup", nightly, "-data-dir", s.Nodes[2].Dir, "-encryption-key-file", keys}
	run(t, operator.NewCLI("", raftstore.Config{Version: 1}, add), 1, "use the release that the node runs", offline...)
	run(t, operator.NewCLI("", raftstore.Config{}, add), 0, "it reaches log entry", offline...)
	s.online(0, "restored", "restore", "-yes", "-discard-state", filesIn(dir, ".before-restore*")[0])
	if sum, kept := s.add(0), filesIn(dir, "*.kept-*"); sum != 4 || len(kept) != 3 {
		t.Errorf("got the sum %d and the copies %q, want 4 and three", sum, kept)
	}
}

func TestARunningRequestOutlivesTheContextOfServe(t *testing.T) {
	s, addr := newService(t, storetest.Options{Nodes: 1}), netutil.ReserveAddr(t)
	flags, _, err := parse(t, "-node-id n1 -data-dir d -peers n1=127.0.0.1:1 -http-addr "+addr)
	assert.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	served := make(chan error, 1)
	go func() {
		served <- flags.Serve(ctx, s.Nodes[0].Store(), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			stop()
			fmt.Fprint(w, "the error of the context is ", r.Context().Err())
		}))
	}()
	var body []byte
	testutil.WaitUntil(t, "a response", func() bool {
		response, err := http.Get("http://" + addr + "/orders")
		if err != nil {
			return false
		}
		defer response.Body.Close()
		body = assert.Must(io.ReadAll(response.Body))
		return true
	})
	assert.Equal(t, "the response", string(body), "the error of the context is <nil>")
	stop()
	assert.NoError(t, <-served)
}

func TestServeReturnsWhyItsNodeHasFailed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	flags, cfg, err := parse(t, "-node-id n1 -profile lan -http-addr 127.0.0.1:0 -peers n1="+netutil.ReserveAddr(t)+" -data-dir "+dir)
	assert.NoError(t, err)
	cfg.Transport = new(raftstore.MemNetwork)
	n := assert.Must(raftstore.Replicate(t.Context(), cfg, add))
	t.Cleanup(n.Crash)
	assert.Must(n.Do(t.Context(), 1))
	served := make(chan error, 1)
	go func() { served <- flags.Serve(t.Context(), n.Store, nil) }()
	assert.NoError(t, os.Rename(dir, filepath.Join(t.TempDir(), "moved")))
	_, _ = n.Do(t.Context(), 1) // the write notices that the files are gone
	testutil.WaitUntil(t, "Serve to return", func() bool { return len(served) > 0 })
	assert.ErrorContains(t, <-served, n.Err().Error())
}
