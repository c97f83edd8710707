package operator_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestTheCommandLineChangesTheMembers(t *testing.T) {
	s := newService(t, storetest.Options{TCP: true})
	s.online(0, "leader", "status", "-wait", "1m")
	s.online(0, "n3", "transfer", "n3")
	s.online(1, "no such member", "remove", "n9")
	s.online(1, "token is missing or wrong", "status", "-token-file", writeFile(t, "wrong"))

	fourth := s.Add()
	s.online(1, "n2 is already running", "join", "n2", fourth.Addr)
	s.online(1, "the member n2 has the address", "join", "n9", s.Nodes[1].Addr)
	s.online(0, "non-voter", "join", "n3", s.Nodes[2].Addr, "-non-voter")
	s.online(0, "n3", "join", "n3", s.Nodes[2].Addr)
	s.online(0, "non-voter", "join", fourth.ID, fourth.Addr, "-non-voter")

	s.Nodes[0].Crash()
	s.Until("the crash to show", func() bool { return !s.Nodes[1].Store().Status().Members[0].Healthy })
	s.online(0, fourth.ID, "join", fourth.ID, fourth.Addr)
	s.online(1, "n1 has a problem", "status", "-wait", "1s")
	s.online(3, "n1 could not be compared", "verify")
	s.online(0, "n2", "remove", "n1")
	s.online(0, `"minVersion": 1`, "status", "-json", "-wait", "1m")
	s.online(0, "ok", "verify")

	s.Nodes[2].Crash()
	fourth.Crash()
	s.online(3, "n2 cannot serve", "remove", "n3", "-wait", "0")
}

// The first server answers, and no longer follows the cluster once it has been removed.
func TestRemovingTheFirstServerShowsTheStatusOfAnother(t *testing.T) {
	s := newService(t, storetest.Options{TCP: true})
	s.online(0, "leader", "status", "-wait", "1m")
	s.online(0, "n1", "transfer", "n1")
	s.Nodes[0].Disk.Slow(100 * time.Millisecond)
	if out := s.online(0, "leader", "remove", "n1"); strings.Contains(out, "n1") || strings.Contains(out, "does not respond") {
		t.Errorf("got this status, want that of n2 or n3:\n%s", out)
	}
}

func TestTheCommandLineBacksUpAndRestores(t *testing.T) {
	s := newService(t, storetest.Options{})
	backup := filepath.Join(t.TempDir(), "backup")
	s.online(0, "", "backup", backup)
	s.online(2, "is not a backup", "backup", s.tokenFile)
	s.add(10)
	s.online(2, "add --yes", "restore", backup)

	whole, _ := os.ReadFile(backup)
	s.online(1, "truncated", "restore", "-yes", writeFile(t, string(whole[:len(whole)-1])))
	if got := s.add(0); got != 11 {
		t.Fatalf("after refused restores, the sum is %d, want 11", got)
	}
	s.Leader().Crash()
	s.online(0, "restored", "restore", "-yes", backup)
	if got := s.add(0); got != 1 {
		t.Errorf("after the restore, the sum is %d, want 1", got)
	}
}

func TestAChangeWhoseAnswerIsLostIsNotRepeated(t *testing.T) {
	t.Parallel()
	var changes testutil.LogBuffer
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/cluster/status" {
			fmt.Fprint(w, `{"node": "n1", "role": "leader"}`)
			return
		}
		fmt.Fprint(&changes, r.Method, " ")
		if r.Method == http.MethodGet {
			fmt.Fprint(w, strings.Repeat("half an archive, from a proxy that hides the cut", 5000))
			return
		}
		panic(http.ErrAbortHandler)
	}))
	defer server.Close()
	cli, backup := &operator.CLI{}, filepath.Join(t.TempDir(), "backup")
	flags := []string{"-server", server.URL, "-token-file", writeFile(t, token)}
	run(t, cli, 4, "may have been executed", append([]string{"remove", "n1"}, flags...)...)
	run(t, cli, 1, "was cut off", append([]string{"backup", backup}, flags...)...)
	if _, err := os.Stat(backup); !errors.Is(err, os.ErrNotExist) || changes.String() != "DELETE GET " {
		t.Errorf("the requests were %q, and the backup's error is %v; want one of each, and no file", &changes, err)
	}
}

func TestAStoppedNodeShowsTheCommandThatMadeApplyPanic(t *testing.T) {
	t.Run("format=1", func(t *testing.T) {
		investigateAPanic(t, func(cfg raftstore.Config) *raftstore.Store {
			n := assert.Must(clustertest.OpenFormat1(t.Context(), cfg, add))
			assert.Must(n.Do(t.Context(), 1))
			assert.Must(n.Do(t.Context(), 2))
			assert.Must(n.DoWithKey(t.Context(), "poison", 13))
			return n.Store
		})
	})
	t.Run("format=2", func(t *testing.T) {
		investigateAPanic(t, func(cfg raftstore.Config) *raftstore.Store {
			n := assert.Must(raftstore.Replicate(t.Context(), cfg, add))
			assert.Must(n.DoAll(t.Context(), []int{1, 2}))
			assert.Must(n.DoWithKey(t.Context(), "poison", 13))
			return n.Store
		})
	})
}

// investigateAPanic examines a node that start has left running, with the commands 1, 2 and 13.
func investigateAPanic(t *testing.T, start func(raftstore.Config) *raftstore.Store) {
	t.Parallel()
	dir, keys := filepath.Join(t.TempDir(), "n1"), writeFile(t, strings.Repeat("A", 43)+"=")
	n := start(raftstore.Config{
		NodeID: "n1", DataDir: dir, Peers: []raftstore.Peer{{ID: "n1", Addr: "n1"}},
		EncryptionKeyFile: keys, Transport: &raftstore.MemNetwork{}, Logger: slog.New(slog.DiscardHandler),
	})
	index := fmt.Sprint(n.AppliedIndex())
	buggy := operator.NewCLI("sum cluster", raftstore.Config{}, func(sum *int, n int) (int, error) { return add(sum, n+0/(n-13)) })
	offline := func(code int, want string, args ...string) string {
		t.Helper()
		return run(t, buggy, code, want, append(args, "-data-dir", dir, "-encryption-key-file", keys)...)
	}
	offline(1, "stop the node first", "log")
	n.Crash()

	if all := offline(0, "", "log"); strings.Count(all, "\n") != 3 {
		t.Errorf("the log has the lines\n%s\nwant three", all)
	}
	var line struct {
		Key     string
		Command int
	}
	if err := json.Unmarshal([]byte(offline(0, "", "log", "-index", index)), &line); err != nil || line.Key != "poison" || line.Command != 13 {
		t.Errorf("entry %s is %+v, %v; want the command 13 with its key", index, line, err)
	}
	offline(1, "divide by zero; to see the state before that entry, add -before "+index, "state")
	if state := offline(0, "", "state", "-before", index); state != "3\n" {
		t.Errorf("the state before it is %q, want 3", state)
	}
	offline(1, "copy its directory", "backup", filepath.Join(t.TempDir(), "backup"))
	offline(1, "but not 999", "log", "-index", "999")
	run(t, buggy, 1, "Use --encryption-key-file", "log", "-data-dir", dir)
	// A recovery leaves a snapshot, whose key is checked before the log's.
	sound := operator.NewCLI("sum cluster", raftstore.Config{}, add)
	run(t, sound, 0, "", "recover", "-yes", "-peers", "n1=127.0.0.1:7078", "-data-dir", dir, "-encryption-key-file", keys)
	run(t, buggy, 1, "Use --encryption-key-file", "state", "-data-dir", dir)
	offline(1, "-before must be higher", "state", "-before", fmt.Sprint(assert.Must(raftstore.Inspect(dir, keys)).SnapshotIndex))
}

func TestASurvivorIsBackedUpAndRecovered(t *testing.T) {
	s := newService(t, storetest.Options{TCP: true})
	s.add(4)
	s.Applied()
	for _, n := range s.Nodes {
		n.Crash()
	}
	n, backup := s.Nodes[1], filepath.Join(t.TempDir(), "backup")
	cli := operator.NewCLI("sum cluster", raftstore.Config{}, add)
	run(t, cli, 0, "", "backup", backup, "-data-dir", n.Dir)
	recovery := []string{"recover", "-data-dir", n.Dir, "-peers", n.ID + "=" + n.Addr}
	run(t, cli, 2, "add --yes", recovery...)
	run(t, cli, 0, "the members are now", append(recovery, "-yes")...)
	info, err := raftstore.Inspect(n.Dir, "")
	if err != nil || info.LastIndex != 0 {
		t.Fatalf("after the recovery: %+v, %v; want only a snapshot", info, err)
	}
	run(t, cli, 2, fmt.Sprintf("ends at entry %d of", info.SnapshotIndex), recovery...)
	n.Start()
	if got := s.add(1); got != 6 {
		t.Fatalf("after the recovery, the sum is %d, want 6", got)
	}
	archive, _ := os.ReadFile(backup)
	s.Try("the restore", func(ctx context.Context) error { return n.Store().RestoreSnapshot(ctx, bytes.NewReader(archive)) })
	if got := s.add(0); got != 5 {
		t.Errorf("the backup has the sum %d, want 5", got)
	}
}

func TestWrongUsageIsExplained(t *testing.T) {
	t.Parallel()
	cli, tokens := operator.NewCLI("sum cluster", raftstore.Config{}, add), writeFile(t, token)
	for args, want := range map[string]string{
		"":                 "name a command",
		"-server x status": "comes before its flags",
		"status -nope":     "see 'sum cluster status -h'",
		"status":           "-server is required",
		"remove":           "usage: sum cluster remove [flags] ID",
		"join n4":          "ID HOST:PORT",
		"transfer n1 n2":   "usage:",
		"verify -server h:1 -token-file " + tokens:           "is not the URL",
		"verify -server http://h:1 -token-file " + tokens:    "in plain text",
		"backup f -server x -data-dir y":                     "but not both",
		"backup f -data-dir -encryption-key-file k":          "-data-dir has no value",
		"backup f -data-dir=":                                "-data-dir is empty",
		"verify -server ftp://h:1 -token-file " + tokens:     "is not the URL",
		"verify -server http://h:port -token-file " + tokens: "is not the URL",
		"log":                           "-data-dir is required",
		"state":                         "-data-dir is required",
		"recover -data-dir d -peers n1": "must be id=host:port",
		"certs n1=h:1":                  "ports are not part of it",
	} {
		run(t, cli, 2, want, strings.Fields(args)...)
	}
	run(t, cli, 0, "-non-voter", "help", "join")
	run(t, cli, 0, "accept-new-logic", "help")
	run(t, cli, 2, "usage:", "transfer", "")
	missing := filepath.Join(t.TempDir(), "missing")
	run(t, cli, 1, missing, "log", "-data-dir", missing)
	if _, err := os.Stat(missing); err == nil {
		t.Error("log has created the directory")
	}
}

func TestHelpAboutHelpListsTheCommands(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"help help", "help -h", "-h -h", "--help help join"} {
		run(t, &operator.CLI{Name: "bank"}, 0, "Usage: bank COMMAND", strings.Fields(args)...)
	}
}

func TestPasswordInAServersURLIsNotPrinted(t *testing.T) {
	t.Parallel()
	missing := filepath.Join(t.TempDir(), "tokens") // so that no request is sent
	for _, servers := range []string{"http://bob:hunter2@h:1", "bob:hunter2@h:1", "https://bob:hunter2,3@h:1", "https://bob:hunter2@h:1"} {
		var out strings.Builder
		cli := &operator.CLI{Name: "bank", Stdout: &out, Stderr: &out}
		code := cli.Run(t.Context(), []string{"status", "-server", servers, "-token-file", missing})
		if code != 2 || strings.Contains(out.String(), "hunter2") {
			t.Errorf("-server %s: exit code %d and %q, want 2 and no password", servers, code, out.String())
		}
	}
}

func TestServersThatAreNotOneClusterAreRefused(t *testing.T) {
	t.Parallel()
	answering := func(body string) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) }))
		t.Cleanup(server.Close)
		return server.URL
	}
	a := answering(`{"node": "n1", "role": "leader", "cluster": "A"}`)
	b := answering(`{"node": "n2", "role": "follower", "cluster": "B", "notReady": "no leader"}`)
	for servers, want := range map[string]string{
		a + "," + b:                     "different clusters",
		answering(`{"node": "n1"}`):     "is not a raftstore node",
		answering(`{"role": "leader"}`): "is not a raftstore node",
	} {
		run(t, &operator.CLI{}, 1, want, "remove", "n3", "-server", servers, "-token-file", writeFile(t, token))
	}
}

func TestACommandEndsOnTimeAndSaysWhy(t *testing.T) {
	t.Parallel()
	serving := func(status string) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/cluster/backup" {
				w.Header().Set("Content-Length", "100000") // more than follows
			}
			fmt.Fprint(w, status)
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	n1 := serving(`{"node": "n1", "role": "leader", "members": [{"id": "n1", "voter": true}, {"id": "n2"}]}`)
	n2 := serving(`{"node": "n2", "role": "follower", "members": [{"id": "n1"}, {"id": "n2", "problem": "it keeps its old tokens"}]}`)
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	check := func(code int, want string, args ...string) {
		t.Helper()
		run(t, &operator.CLI{}, code, want, append(args, "-server", n1+","+n2, "-token-file", writeFile(t, token))...)
	}
	check(1, "old tokens", "status")
	check(2, "must be positive", "status", "-timeout", "0")
	check(1, "old tokens", "status", "-wait", "1h", "-timeout", "2s")
	check(3, "cut off", "backup", filepath.Join(t.TempDir(), "backup"))
	check(1, "not a regular file", "restore", pipe, "-yes")
	check(4, "is blocked on a file or a pipe", "backup", pipe, "-timeout", "1ms")
	if _, err := os.ReadFile(pipe); err != nil { // releases the writer
		t.Error(err)
	}
}

func TestStatusSaysWhenOldFunctionsCanBeDeleted(t *testing.T) {
	t.Parallel()
	var kinds raftstore.Kinds[int]
	raftstore.Register(&kinds, "add", add).Since(2, add)
	c := storetest.Replicate(t, kinds.Apply, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Version = 2 }})
	store, tokens := c.Leader().Store(), writeFile(t, "ann:"+token)
	c.Until("the node to know where its replay starts", func() bool { return store.Status().ReplaysFrom == 2 })
	server := httptest.NewServer(assert.Must(operator.NewHandler(store, operator.HandlerConfig{TokenFile: tokens})))
	defer server.Close()

	cli := operator.NewCLI("sum cluster", raftstore.Config{Version: 2}, kinds.Apply)
	status := []string{"status", "-server", server.URL, "-token-file", tokens}
	table := run(t, cli, 0, "note: the functions for commands from before version 2 can be deleted", status...)
	assert.NotContains(t, table, "note:")
	run(t, cli, 0, `"replaysFrom": 2`, append(status, "-json")...)
}
