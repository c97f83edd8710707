package node_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// The data of a stopped cluster opens on all its nodes, and a backup of it in a new
// cluster. Mesos is away and no time has passed, so everything is as it was.
func TestReleasedDataOpens(t *testing.T) {
	t.Parallel()
	for _, r := range released.All {
		t.Run(r.Commit, func(t *testing.T) {
			t.Parallel()
			data := releasedData{Release: r, t: t, dir: released.Data(t, r.Commit), master: netutil.ReserveAddr(t)}
			restored := data.restore(data.file("backup.snap"))
			want := inventory(t, restored)
			if strings.Count(want, "application ") < 2 || strings.Count(want, "driver ") < 12 {
				t.Errorf("got this backup, want at least 2 applications and 12 drivers:\n%s", want)
			}
			data.checkLasting(restored)
			for _, backup := range data.backupsWithFiles() {
				n := data.restore(backup)
				data.checkInventory(n, want)
				data.checkLasting(n)
				data.checkFileContents(n)
			}
			nodes := data.open()
			for _, n := range nodes {
				data.checkInventory(n, want)
				data.checkLasting(n)
				data.checkProgress(n)
				if r.CommandSet >= commandset.GuaranteesSince {
					data.checkClaimAndReplacement(n)
				}
				data.checkFileContents(n)
			}
			if r.CommandSet >= commandset.RunJobsSince {
				for _, n := range append(nodes, restored) {
					data.checkFingerprints(n)
				}
			}
			if r.CommandSet >= commandset.NamedRunsSince {
				data.checkMemos(restored)
				data.checkMemos(nodes...)
			}
		})
	}
}

// releasedData is the data of a release, unpacked in dir.
type releasedData struct {
	released.Release
	t      *testing.T
	dir    string
	master string             // where the three nodes look for Mesos
	adjust func(*node.Config) // optional; changes the configuration of each node
}

// releasedOperator is the name and the token of the operator who owns the uploaded files.
const releasedOperator = "ops:first-token-0123456789"

// asOperator returns the URL of a path, with the operator's credentials.
func asOperator(n *node.Node, path string) string {
	return strings.Replace(n.RESTURL(), "://", "://"+releasedOperator+"@", 1) + path
}

func (d releasedData) config() node.Config {
	cfg, conf := single(d.t), map[string]string{}
	for name, priority := range d.Queues {
		conf["spark.mesos.dispatcher.queue."+name] = fmt.Sprint(priority)
	}
	cfg.Backends, cfg.Spark = true, sparkconf.New(conf)
	requireTokens(&cfg, filepath.Join(d.t.TempDir(), "tokens"))
	assert.NoError(d.t, os.WriteFile(cfg.REST.Auth.TokenFile, []byte(releasedOperator+"\n"), 0o600))
	if !d.Stopped.IsZero() {
		began := time.Now()
		cfg.Tune = func(c *dispatcher.Config, _ *raftstore.Config) {
			// The clock is slow, so that no deadline in the data passes on a busy machine.
			c.Clock = func() time.Time { return d.Stopped.Add(time.Since(began) / 20) }
		}
	}
	if d.adjust != nil {
		d.adjust(&cfg)
	}
	return cfg
}

// open starts the three nodes.
func (d releasedData) open() []*node.Node {
	return d.openSome(&raftstore.MemNetwork{}, "n1", "n2", "n3")
}

// openSome starts the nodes with these ids.
func (d releasedData) openSome(network *raftstore.MemNetwork, ids ...string) (nodes []*node.Node) {
	var peers []node.Peer
	for i, number := range d.RaftPorts {
		peers = append(peers, node.Peer{ID: fmt.Sprint("n", i+1), Raft: fmt.Sprint("127.0.0.1:", number)})
	}
	for _, p := range peers {
		if !slices.Contains(ids, p.ID) {
			continue
		}
		cfg := d.config()
		cfg.Master = d.master
		cfg.ID, cfg.RaftAddr, cfg.Peers, cfg.Transport, cfg.DataDir = p.ID, p.Raft, peers, network, d.file(p.ID)
		if p.ID == "n3" {
			cfg.EncryptionKeyFile = d.file("encryption-keys")
		}
		if d.file(p.ID+"/log.db") != "" {
			cfg.LogStore = raftstore.Bolt
		}
		nodes = append(nodes, start(d.t, cfg))
	}
	return nodes
}

// restore starts a new node with a backup.
func (d releasedData) restore(path string) *node.Node {
	backup, err := os.ReadFile(path)
	assert.NoError(d.t, err)
	cfg := d.config()
	cfg.EncryptionKeyFile = d.file("encryption-keys")
	n := start(d.t, cfg)
	// With a framework to tear down, the node notices at once that Mesos is away. Otherwise, submissions would wait for the slow clock.
	testutil.WaitUntil(d.t, "a framework of its own", func() bool { return n.State().Framework().ID != "" })
	testutil.WaitUntil(d.t, "the backup to be restored", func() bool {
		status, _ := do(d.t, http.MethodPost, asOperator(n, "/v1/cluster/restore"), string(backup))
		return status == http.StatusOK
	})
	pause := n.State().View().Pause().GetId()
	assert.Equal(d.t, "the restore has paused the cluster", pause != "", true)
	testutil.WaitUntil(d.t, "the cluster to resume", func() bool {
		status, _ := do(d.t, http.MethodPost, asOperator(n, "/v1/cluster/resume"), `{"id":"`+pause+`"}`)
		return status == http.StatusOK
	})
	return n
}

// backupsWithFiles returns the paths of the manual backup with uploaded files, and of the automatic ones.
func (d releasedData) backupsWithFiles() []string {
	manual := d.file("backup-with-files.snap")
	if manual == "" {
		return nil
	}
	automatic, _ := filepath.Glob(filepath.Join(d.dir, "backups", "*.snap"))
	if len(automatic) == 0 {
		d.t.Error("the automatic backup is missing")
	}
	return append(automatic, manual)
}

// file returns the path of a file, or "" if this release has none.
func (d releasedData) file(name string) string {
	path := filepath.Join(d.dir, name)
	if _, err := os.Stat(path); err != nil {
		return ""
	}
	return path
}

// recorded decodes a file with the release's own output, and reports whether there is one.
func (d releasedData) recorded(name string, into any) bool {
	if d.file(name) == "" {
		return false
	}
	raw, err := os.ReadFile(d.file(name))
	assert.NoError(d.t, err)
	assert.NoError(d.t, json.Unmarshal(raw, into))
	return true
}

// answer waits for a linearizable response, and decodes it.
func answer[T any](t *testing.T, n *node.Node, path string) (value T) {
	t.Helper()
	testutil.WaitUntil(t, "an answer to "+path, func() bool {
		status, body := get(t, asOperator(n, path))
		if status >= http.StatusInternalServerError {
			return false
		}
		if err := json.Unmarshal([]byte(body), &value); err != nil || status != http.StatusOK {
			t.Fatalf("%s: got %d %s (%v), want 200 and JSON", path, status, body, err)
		}
		return true
	})
	return value
}

// inventory has a line for each driver and application.
func inventory(t *testing.T, n *node.Node) string {
	t.Helper()
	var lines []string
	for _, d := range answer[api.DriverList](t, n, "/v1/drivers?limit=1000").Drivers {
		lines = append(lines, fmt.Sprintln("driver", d.ID, d.Name, d.State, d.AttemptCount))
	}
	for _, a := range answer[api.AppList](t, n, "/v1/apps").Applications {
		lines = append(lines, fmt.Sprintln("application", a.ID, whileMesosWasThere(a.State)))
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// whileMesosWasThere returns the state that an application had before the leader noticed that Mesos is away.
func whileMesosWasThere(state string) string {
	if state == api.AppDisconnected {
		return api.AppRunning
	}
	return state
}
