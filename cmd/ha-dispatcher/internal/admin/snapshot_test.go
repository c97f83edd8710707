package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/httpclient"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestABackupReplacesOnlyABackup(t *testing.T) {
	for _, from := range []string{"--server=" + clitest.StartFakeNode(t), "--offline=" + t.TempDir()} {
		code, out := command(t, "cluster", "snapshot", "save", from, clitest.File(t, "x.conf", "node-id = n1\n"))
		if code != cli.ExitUsage || !strings.Contains(out, "is not a backup") {
			t.Errorf("%s: got exit code %d, want %d with %q:\n%s", from, code, cli.ExitUsage, "is not a backup", out)
		}
	}
}

// backupServer starts a leader without keys that counts restores, and whose backups hold the query that has asked for them.
func backupServer(t *testing.T, restores *atomic.Int32) (flag string) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/cluster", func(w http.ResponseWriter, r *http.Request) {
		json.NewEncoder(w).Encode(api.Cluster{Leader: "n1", CanPause: true, Nodes: []api.ClusterNode{{ID: "n1", REST: "http://" + r.Host}}})
	})
	mux.HandleFunc("GET /v1/cluster/snapshot", func(w http.ResponseWriter, r *http.Request) {
		meta := raftstore.ArchiveMeta{Cluster: r.Host, Size: int64(len(r.URL.RawQuery)), Contents: raftstore.ArchiveContents{Omitted: 1}}
		save := func(w io.Writer) error { return raftstore.WriteArchive(w, meta, strings.NewReader(r.URL.RawQuery)) }
		httpclient.WithArchiveChecksum(save)(w)
	})
	mux.HandleFunc("POST /v1/cluster/restore", func(w http.ResponseWriter, r *http.Request) {
		restores.Add(1)
		if _, err := raftstore.DecryptArchive(r.Body, ""); errors.As(err, new(*raftstore.KeyError)) {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		json.NewEncoder(w).Encode(api.Cluster{})
	})
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return "--server=" + s.URL
}

func TestOnlyAnIntactAndConfirmedBackupIsRestored(t *testing.T) {
	var restores atomic.Int32
	server := backupServer(t, &restores)
	var state strings.Builder
	_, err := fsm.New().View().WriteTo(&state)
	assert.NoError(t, err)
	archiveOf := func(machine, state string) string {
		var b strings.Builder
		assert.NoError(t, raftstore.WriteArchive(&b, raftstore.ArchiveMeta{Machine: machine, Size: int64(len(state))}, strings.NewReader(state)))
		return b.String()
	}
	intact := archiveOf("", state.String())
	for name, test := range map[string]struct {
		backup, flag string
		code         int
	}{
		"intact":             {intact, "--yes", cli.ExitOK},
		"not confirmed":      {intact, "--yes=false", cli.ExitUsage},
		"cut off":            {intact[:len(intact)-1], "--yes", cli.ExitFailed},
		"cut off in a file":  {intact + "HAFILES1", "--yes", cli.ExitFailed},
		"without a state":    {archiveOf("", ""), "--yes", cli.ExitFailed},
		"of another program": {archiveOf("other", state.String()), "--yes", cli.ExitFailed},
	} {
		code, out := command(t, "cluster", "snapshot", "restore", server, test.flag, clitest.File(t, "backup", test.backup))
		if sent := restores.Swap(0) > 0; code != test.code || sent != (code == cli.ExitOK) {
			t.Errorf("%s: exit code %d, want %d; it was sent: %t\n%s", name, code, test.code, sent, out)
		}
	}
}

func TestASavedBackupIsPrivateAndDurableAndHasItsFiles(t *testing.T) {
	disk, err := simdisk.New(t.TempDir(), simdisk.Options{})
	assert.NoError(t, err)
	defer disk.Close()
	path := filepath.Join(disk.Dir(), "backup")
	_, out := command(t, "cluster", "snapshot", "save", backupServer(t, nil), "--with-files", path)
	outcomes, err := disk.CrashStates()
	assert.NoError(t, err)
	if got, err := outcomes[0].ReadFile("backup"); !strings.Contains(string(got), "files=true") {
		t.Errorf("a power failure leaves %q, %v; want a backup with files\n%s", got, err, out)
	}
	wantMode(t, path, 0o600)
	if !strings.Contains(out, "lacks 1 of 1 uploaded files") {
		t.Errorf("got %q, want a warning about the lost file", out)
	}
}

func wantMode(t *testing.T, path string, want os.FileMode) {
	t.Helper()
	info, err := os.Stat(path)
	assert.NoError(t, err)
	if got := info.Mode().Perm(); got != want {
		t.Errorf("%s has the mode %v, want %v", path, got, want)
	}
}

func TestAnEncryptedBackupIsRestoredIntoAClusterWithoutItsKey(t *testing.T) {
	keys := clitest.File(t, "keys", strings.Repeat("A", 43)+"=")
	var backup strings.Builder
	synctest.Test(t, func(t *testing.T) {
		c := storetest.New(t, func() replica.Machine { return replica.Machine{State: fsm.New()} }, storetest.Options{
			Nodes: 1, Loopback: simnet.Loopback(t), Tune: func(cfg *raftstore.Config) { cfg.EncryptionKeyFile = keys },
		})
		assert.NoError(t, c.Leader().Store().SaveSnapshot(c.Ctx(), &backup))
	})
	server, path := backupServer(t, new(atomic.Int32)), clitest.File(t, "backup", backup.String())
	if code, out := command(t, "cluster", "snapshot", "restore", server, "--yes", "--"+keyFileFlag, keys, path); code != cli.ExitOK {
		t.Errorf("got exit code %d, want 0:\n%s", code, out)
	}
}

func TestRestoringADirectoryIsAFailure(t *testing.T) {
	if code, out := command(t, "cluster", "snapshot", "restore", backupServer(t, nil), "--yes", t.TempDir()); code != cli.ExitFailed {
		t.Errorf("got exit code %d, want 1:\n%s", code, out)
	}
}

func TestADrillRetiresASpareAndRefusesAnyOtherCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	emptyBackup(t, "b")
	for cluster, want := range map[string]string{
		`"leader":"n1","framework":{"refusesDrivers":true}`:                     "[retire restore]",
		`"leader":"n1","framework":{"refusesDrivers":true,"master":"m:5050"}`:   "[]",
		`"leader":"n1","framework":{}`:                                          "[]", // it has imported drivers
		`"leader":"n1","framework":{"refusesDrivers":true},"nodes":[{},{}]`:     "[]",
		`"framework":{"refusesDrivers":true}`:                                   "[]",
		`"leader":"n1","framework":{"refusesDrivers":true},"problem":"removed"`: "[]",
	} {
		var changes []string
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet {
				changes = append(changes, path.Base(r.URL.Path))
			}
			fmt.Fprintf(w, `{"nodes":[{"id":"n1","rest":"http://%s"}],%s}`, r.Host, cluster)
		}))
		code, out := command(t, "cluster", "snapshot", "restore", "b", "--drill", "--server", s.URL)
		s.Close()
		if fmt.Sprint(changes) != want || (code == 0) == (want == "[]") {
			t.Errorf("%s: got the changes %v, want %s; exit code %d:\n%s", cluster, changes, want, code, out)
		}
	}
}

func TestADrillRestoresOnlyTheSpareThatItHasChecked(t *testing.T) {
	t.Chdir(t.TempDir())
	emptyBackup(t, "b")
	var retired atomic.Bool // then the spare goes down, and the real cluster comes back
	node := func(id string, isUp func() bool, change func(path string)) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !isUp() {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			if r.Method != http.MethodGet {
				change(r.URL.Path)
			}
			fmt.Fprintf(w, `{"id":%q,"leader":"n1","nodes":[{"id":"n1","rest":"http://%s"}],"framework":{"refusesDrivers":true}}`, id, r.Host)
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	spare := node("A", func() bool { return !retired.Load() }, func(string) { retired.Store(true) })
	other := node("B", retired.Load, func(path string) { t.Errorf("the real cluster got %s", path) })
	code, out := command(t, "cluster", "snapshot", "restore", "b", "--drill", "--server", spare+","+other, "--timeout", "-1s")
	assert.Equal(t, "whether the spare was retired", retired.Load(), true)
	assert.Equal(t, "the exit code, after "+out, code, cli.ExitUnavailable)
}

func TestInspectChecksABackupAndDescribesIt(t *testing.T) {
	t.Chdir(t.TempDir())
	var state, archive strings.Builder
	meta := raftstore.ArchiveMeta{Cluster: "A", Index: 42, Version: 7, Size: assert.Must(fsm.New().View().WriteTo(&state))}
	assert.NoError(t, raftstore.WriteArchive(&archive, meta, strings.NewReader(state.String())))
	assert.NoError(t, os.WriteFile("intact", []byte(archive.String()), 0o600))
	assert.NoError(t, os.WriteFile("cut", []byte(archive.String()[:archive.Len()-1]), 0o600))
	for args, want := range map[string]struct {
		code  int
		texts []string
	}{
		"intact":        {cli.ExitOK, []string{"cluster       A\n", "(log entry 42)"}},
		"intact --json": {cli.ExitOK, []string{`"cluster": "A"`, `"index": 42`, `"version": 7`}},
		"cut --json":    {cli.ExitFailed, []string{"cut: "}},
		"missing":       {cli.ExitFailed, []string{"missing"}},
	} {
		code, out := command(t, strings.Fields("cluster snapshot inspect "+args)...)
		assert.Equal(t, "the exit code for "+args, code, want.code)
		assert.Contains(t, out, want.texts...)
	}
	var text strings.Builder
	(&backupSummary{Framework: "fw", Waiting: 1, Running: 2, Retrying: 3, Finished: 4, Applications: 5, FilesOmitted: 6}).print(&text)
	assert.Contains(t, text.String(), "framework     fw\n", "1 waiting, 2 running, 3 between attempts, 4 finished", "applications  5",
		"0 included, 6 not included")
}

func TestInspectCountsTheWorkInAnEncryptedBackup(t *testing.T) {
	keys := clitest.File(t, "keys", strings.Repeat("A", 43)+"=")
	var backup strings.Builder
	synctest.Test(t, func(t *testing.T) {
		c := storetest.New(t, func() replica.Machine { return replica.Machine{State: fsm.New()} }, storetest.Options{
			Nodes: 1, Loopback: simnet.Loopback(t), Tune: func(cfg *raftstore.Config) { cfg.EncryptionKeyFile = keys },
		})
		commit := func(number fsmpb.Number, body proto.Message) {
			r := assert.Must(propose.WithRetry(c.Ctx(), c.Leader().Store(), number, propose.Stamp(time.Now(), "", ""), body))
			assert.NoError(t, fsm.ResultError(r))
		}
		commit(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw", Master: "m"})
		for range 6 {
			commit(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{})
		}
		var ids []string
		for d := range c.Leader().Inside().State.View().Waiting {
			ids = append(ids, d.ID)
		}
		commit(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: ids[0]})
		for _, id := range ids[1:3] {
			commit(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: id, TaskId: id}}})
		}
		commit(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "a"})
		assert.NoError(t, c.Leader().Store().SaveSnapshot(c.Ctx(), &backup))
	})
	path := clitest.File(t, "backup", backup.String())
	_, out := command(t, "cluster", "snapshot", "inspect", "--"+keyFileFlag, keys, path)
	assert.Contains(t, out, "framework     fw\n", "3 waiting, 2 running, 0 between attempts, 1 finished", "applications  1")
	code, out := command(t, "cluster", "snapshot", "inspect", path)
	assert.Equal(t, "it succeeds without the key", code == cli.ExitOK, false)
	assert.Contains(t, out, keyFileFlag)
}

// A node of release 0.9.0 restores without a pause, and asks for no consent.
func TestARestoreThatMayNotPauseNeedsConsent(t *testing.T) {
	t.Chdir(t.TempDir())
	emptyBackup(t, "b")
	var consents []string
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			consents = append(consents, r.Header.Get(api.AllowUnpausedHeader))
		}
		fmt.Fprintf(w, `{"leader":"n1","nodes":[{"id":"n1","rest":"http://%s"}]}`, r.Host)
	}))
	defer s.Close()
	restore := []string{"cluster", "snapshot", "restore", "b", "--yes", "--discard-state", "--server", s.URL}
	code, out := command(t, restore...)
	assert.Equal(t, "the exit code without consent", code, cli.ExitFailed)
	assert.Contains(t, out, "0.9.0", "--allow-unpaused")
	code, out = command(t, append(restore, "--allow-unpaused")...)
	assert.Equal(t, "the exit code, after "+out, code, cli.ExitOK)
	assert.Elements(t, "the consents that the node got", consents, []string{"true"})
}
