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

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/wait"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Each release and the addresses of its nodes, which its data contains.
var releases = map[string][]string{
	"34241c1": {"127.0.0.1:39451", "127.0.0.1:35531", "127.0.0.1:44777"},
	"6c9dbbc": {"127.0.0.1:47959", "127.0.0.1:38269", "127.0.0.1:47535"},
	"87dd0c1": {"127.0.0.1:47185", "127.0.0.1:60953", "127.0.0.1:58345"},
}

// dataRecorded is when the data of the latest release was complete.
var dataRecorded = time.Date(2026, 12, 25, 23, 30, 0, 0, time.UTC)

// The data of a stopped cluster opens on all its nodes, and a backup of it in a new
// cluster. Mesos is away, so everything is as it was.
func TestDataOfEarlierReleasesOpens(t *testing.T) {
	for commit, addrs := range releases {
		t.Run(commit, func(t *testing.T) {
			dir := released.Data(t, commit)
			opened := cluster(t, dir, addrs)
			stored := inventory(t, opened)
			checkSchedulesAndQuotas(t, dir, opened)
			if want := recorded(t, dir); want != "" && stored.drivers != want {
				t.Errorf("drivers\n%s\nwant\n%s", stored.drivers, want)
			}
			if strings.Count(stored.apps, "\n") != 2 || strings.Count(stored.drivers, "\n") < 12 {
				t.Errorf("applications\n%s\ndrivers\n%s", stored.apps, stored.drivers)
			}
			backup, err := os.ReadFile(filepath.Join(dir, "backup.snap"))
			must(t, err)
			cfg := single(t)
			cfg.Backends, cfg.EncryptionKeyFile = true, keys(dir)
			n := start(t, cfg)
			wait.Until(t, "the backup to be restored", func() bool {
				req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, n.RESTURL()+"/v1/cluster/restore", bytes.NewReader(backup))
				must(t, err)
				req.Close = true
				resp, err := http.DefaultClient.Do(req)
				must(t, err)
				resp.Body.Close()
				return resp.StatusCode == http.StatusOK
			})
			if restored := inventory(t, n); restored != stored {
				t.Errorf("the backup has %+v\nthe cluster %+v", restored, stored)
			}
		})
	}
}

// cluster starts the nodes whose data is in dir, and returns one of them.
func cluster(t *testing.T, dir string, addrs []string) (n *node.Node) {
	network := &raftstore.MemNetwork{}
	var peers []node.Peer
	for i, addr := range addrs {
		peers = append(peers, node.Peer{ID: fmt.Sprint("n", i+1), Raft: addr})
	}
	for _, p := range peers {
		cfg := single(t)
		cfg.Backends = true
		cfg.ID, cfg.RaftAddr, cfg.Peers, cfg.Transport, cfg.DataDir = p.ID, p.Raft, peers, network, filepath.Join(dir, p.ID)
		if p.ID == "n3" {
			cfg.EncryptionKeyFile = keys(dir)
		}
		if exists(filepath.Join(cfg.DataDir, "log.db")) {
			cfg.LogStore = raftstore.Bolt
		}
		n = start(t, cfg)
	}
	return n
}

func keys(dir string) string {
	if path := filepath.Join(dir, "encryption-keys"); exists(path) {
		return path
	}
	return ""
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

type contents struct {
	drivers string // a line for each: id, name, state, number of attempts
	apps    string // a line for each: id and state
}

func inventory(t *testing.T, n *node.Node) contents {
	t.Helper()
	var lines []string
	var list api.DriverList
	wait.Until(t, "a linearizable answer", func() bool {
		status, body := get(t, n.RESTURL()+"/v1/drivers?limit=1000")
		return status == http.StatusOK && json.Unmarshal([]byte(body), &list) == nil
	})
	for _, d := range list.Drivers {
		if d.ScheduledFor == nil || d.ScheduledFor.Before(dataRecorded) { // stored schedules start further runs at once
			lines = append(lines, line(d.ID, d.Name, d.State, d.AttemptCount))
		}
	}
	slices.Sort(lines)
	var apps api.AppList
	_, body := get(t, n.RESTURL()+"/v1/apps")
	must(t, json.Unmarshal([]byte(body), &apps))
	var hosted []string
	for _, a := range apps.Applications {
		hosted = append(hosted, fmt.Sprintln(a.ID, a.State))
	}
	slices.Sort(hosted)
	return contents{strings.Join(lines, ""), strings.Join(hosted, "")}
}

func line(id, name, state string, attempts int) string {
	return fmt.Sprintf("%s %s %s after %d attempts\n", id, name, state, attempts)
}

// recorded returns what the release itself said about its drivers, or "".
func recorded(t *testing.T, dir string) string {
	raw, err := os.ReadFile(filepath.Join(dir, "drivers.json"))
	if os.IsNotExist(err) {
		return ""
	}
	must(t, err)
	var drivers map[string]struct {
		Name, State string
		Attempts    int
	}
	must(t, json.Unmarshal(raw, &drivers))
	var lines []string
	for id, d := range drivers {
		lines = append(lines, line(id, d.Name, d.State, d.Attempts))
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// checkSchedulesAndQuotas compares them with what the release itself showed, if it had any.
func checkSchedulesAndQuotas(t *testing.T, dir string, n *node.Node) {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(dir, "shown.json"))
	if os.IsNotExist(err) {
		return
	}
	must(t, err)
	type schedule struct { // what the passing of time does not change
		Name, AppName, Cron, Timezone, Overlap, User, Note string
		CatchUpMs, JitterMs, Keep                          int64
		Paused                                             bool
		Waiting                                            [4]time.Time
	}
	var shown struct {
		Schedules []schedule  `json:"schedule list"`
		Quotas    []api.Quota `json:"user list"`
	}
	var served struct {
		Schedules []schedule
		Quotas    []api.Quota
	}
	must(t, json.Unmarshal(raw, &shown))
	for _, path := range []string{"/v1/schedules", "/v1/quotas"} {
		_, body := get(t, n.RESTURL()+path)
		must(t, json.Unmarshal([]byte(body), &served))
	}
	if len(shown.Schedules) == 0 || !slices.Equal(served.Schedules, shown.Schedules) || !slices.Equal(served.Quotas, shown.Quotas) {
		t.Errorf("the node serves\n%+v\nthe release showed\n%+v", served, shown)
	}
}
