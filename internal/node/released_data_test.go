package node_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/wait"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// The data of a stopped cluster opens on all its nodes, and a backup of it in a new
// cluster. Mesos is away and no time has passed, so everything is as it was.
func TestReleasedDataOpens(t *testing.T) {
	t.Parallel()
	for _, r := range released.All {
		t.Run(r.Commit, func(t *testing.T) {
			t.Parallel()
			data := releasedData{r, t, released.Data(t, r.Commit)}
			restored := data.restore()
			want := inventory(t, restored)
			if strings.Count(want, "application ") != 2 || strings.Count(want, "driver ") < 12 {
				t.Errorf("got this backup, want 2 applications and at least 12 drivers:\n%s", want)
			}
			data.checkDrivers(restored)
			data.checkSettings(restored)
			for i, n := range data.open() {
				if got := inventory(t, n); got != want {
					t.Errorf("n%d: got\n%s\nwant what the backup has:\n%s", i+1, got, want)
				}
				data.checkDrivers(n)
				data.checkSettings(n)
				data.checkProgress(n)
			}
		})
	}
}

// releasedData is the data of a release, unpacked in dir.
type releasedData struct {
	released.Release
	t   *testing.T
	dir string
}

func (d releasedData) config() node.Config {
	cfg, conf := single(d.t), map[string]string{}
	for name, priority := range d.Queues {
		conf["spark.mesos.dispatcher.queue."+name] = fmt.Sprint(priority)
	}
	cfg.Backends, cfg.Spark = true, sparkconf.New(conf)
	if !d.Stopped.IsZero() {
		since := time.Since(d.Stopped)
		cfg.Tune = func(c *dispatcher.Config, _ *raftstore.Config) {
			c.Clock = func() time.Time { return time.Now().Add(-since) }
		}
	}
	return cfg
}

// open starts the three nodes.
func (d releasedData) open() (nodes []*node.Node) {
	network := &raftstore.MemNetwork{}
	var peers []node.Peer
	for i, port := range d.RaftPorts {
		peers = append(peers, node.Peer{ID: fmt.Sprint("n", i+1), Raft: fmt.Sprint("127.0.0.1:", port)})
	}
	for _, p := range peers {
		cfg := d.config()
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

// restore starts a new node with the backup.
func (d releasedData) restore() *node.Node {
	backup, err := os.ReadFile(d.file("backup.snap"))
	must(d.t, err)
	cfg := d.config()
	cfg.EncryptionKeyFile = d.file("encryption-keys")
	n := start(d.t, cfg)
	wait.Until(d.t, "the backup to be restored", func() bool {
		req, err := http.NewRequestWithContext(d.t.Context(), http.MethodPost, n.RESTURL()+"/v1/cluster/restore", bytes.NewReader(backup))
		must(d.t, err)
		req.Close = true
		resp, err := http.DefaultClient.Do(req)
		must(d.t, err)
		resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	})
	return n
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
	must(d.t, err)
	must(d.t, json.Unmarshal(raw, into))
	return true
}

type object = map[string]any

func (d releasedData) compare(what string, recorded, today any) {
	d.t.Helper()
	for _, change := range released.Changes(what, recorded, today) {
		d.t.Error(change)
	}
}

func (d releasedData) checkDrivers(n *node.Node) {
	d.t.Helper()
	var want object
	if !d.recorded("drivers.json", &want) {
		return
	}
	got := object{}
	for _, driver := range answer[struct{ Drivers []object }](d.t, n, "/v1/drivers?limit=1000").Drivers {
		driver["attempts"] = driver["attemptCount"]
		got[driver["id"].(string)] = driver
	}
	d.compare("drivers", want, got)
	if len(got) != len(want) {
		d.t.Errorf("got %d drivers, want %d", len(got), len(want))
	}
}

// checkSettings compares the limits and the definitions of schedules.
func (d releasedData) checkSettings(n *node.Node) {
	d.t.Helper()
	var shown struct {
		Quotas []api.Quota                  `json:"user list"`
		Export struct{ Schedules []object } `json:"schedule export"`
	}
	if !d.recorded("shown.json", &shown) {
		return
	}
	want := slices.DeleteFunc(shown.Quotas, func(q api.Quota) bool { return q == api.Quota{User: q.User} }) // users without limits
	if got := answer[struct{ Quotas []api.Quota }](d.t, n, "/v1/quotas").Quotas; !slices.Equal(got, want) {
		d.t.Errorf("got the limits\n%+v\nwant\n%+v", got, want)
	}
	for _, s := range shown.Export.Schedules {
		path := fmt.Sprint("/v1/schedules/", s["name"])
		d.compare(path, object{"cron": s["cron"], "timezone": s["timezone"], "properties": s["sparkProperties"]}, answer[any](d.t, n, path))
	}
}

// checkProgress compares queues, and the runs and backfills of schedules, which a restore would stop.
func (d releasedData) checkProgress(n *node.Node) {
	d.t.Helper()
	var shown object
	if d.recorded("shown.json", &shown) {
		d.compare("schedules", shown["schedule list"], answer[object](d.t, n, "/v1/schedules")["schedules"])
		d.compare("queues", shown["queue list"], answer[object](d.t, n, "/v1/queues")["queues"])
	}
}

// answer waits for a linearizable answer, and decodes it.
func answer[T any](t *testing.T, n *node.Node, path string) (value T) {
	t.Helper()
	wait.Until(t, "an answer to "+path, func() bool {
		status, body := get(t, n.RESTURL()+path)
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
		lines = append(lines, fmt.Sprintln("application", a.ID, a.State))
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}
