package admin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// answering starts a server that describes a cluster, and must get no change.
func answering(t *testing.T, cluster string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("the server got %s %s", r.Method, r.URL)
		}
		fmt.Fprintf(w, `{%s,"framework":{"state":"SUBSCRIBED"}}`, cluster)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// emptyBackup writes a backup of cluster A into the current directory.
func emptyBackup(t *testing.T, name string) {
	var state, archive bytes.Buffer
	size, err := fsm.New().View().WriteTo(&state)
	assert.NoError(t, err)
	assert.NoError(t, raftstore.WriteArchive(&archive, raftstore.ArchiveMeta{Cluster: "A", Size: size}, &state))
	assert.NoError(t, os.WriteFile(name, archive.Bytes(), 0o600))
}

func TestEveryClusterCommandRefusesServersOfDifferentClusters(t *testing.T) {
	t.Chdir(t.TempDir())
	emptyBackup(t, "b")
	sound := answering(t, `"id":"A","leader":"n1","nodes":[{"id":"n1","voter":true,"healthy":true}]`)
	servers := sound + "," + answering(t, `"id":"B"`)
	for _, line := range []string{
		"health", "members", "events", "verify", "join n4 h:1", "remove n1", "transfer", "reset-framework", "reinstate --yes",
		"snapshot save b", "snapshot restore b --yes", "pause", "resume --yes",
	} {
		code, out := command(t, strings.Fields("cluster "+line+" --server "+servers)...)
		if code != cli.ExitFailed || !strings.Contains(out, "different clusters") {
			t.Errorf("%s: got exit code %d and %q, want a refusal", line, code, out)
		}
	}
	servers = netutil.ReserveAddr(t) + "," + answering(t, `"id":"B","problem":"it was removed"`) + "," + sound
	if code, out := command(t, "cluster", "health", "--server", servers); code != cli.ExitOK {
		t.Errorf("beside a dead and a removed server: got exit code %d and %q, want 0", code, out)
	}
}

func TestANodeThatCannotLeadFailsHealthButCountsAsAVoter(t *testing.T) {
	server := answering(t, `"leader":"n1","nodes":[{"id":"n1","voter":true,"healthy":true,"cannotLead":"old secret"}]`)
	code, out := command(t, "cluster", "health", "--server", server)
	_, members := command(t, "cluster", "members", "--server", server)
	if code != cli.ExitFailed || !strings.Contains(out, "1 of 1 voters healthy") || strings.Count(out+members, "old secret") != 2 {
		t.Errorf("got exit code %d, want 1 and the reason:\n%s%s", code, out, members)
	}
}

func TestSaveAndRestoreSayWhatTheyHaveKept(t *testing.T) {
	t.Chdir(t.TempDir())
	emptyBackup(t, "b")
	server := backupServer(t, new(atomic.Int32))
	for i, line := range []string{"restore b --yes --discard-state", "restore b --yes", "save b"} {
		code, out := command(t, strings.Fields("cluster snapshot "+line+" "+server)...)
		if kept, _ := filepath.Glob("*.kept-*"); code != cli.ExitOK || len(kept) != i || (i > 0 && !strings.Contains(out, kept[i-1])) {
			t.Errorf("%s: got exit code %d, %q and the copies %q, want %d of them", line, code, out, kept, i)
		}
	}
}

func TestClusterEventsPrintsTheJournal(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/cluster/events" {
			t.Errorf("got a request for %s, want /v1/cluster/events", r.URL)
		}
		fmt.Fprint(w, `{"events":[{"at":"2026-12-01T12:00:00Z","event":"driver killed","subject":"driver-3","user":"ann","count":3},`+
			`{"at":"2026-12-01T11:00:00Z","event":"leader elected","node":"n2","message":"term 8, after n1\n","count":1}]}`)
	}))
	defer s.Close()
	code, out := command(t, "cluster", "events", "--server", s.URL)
	first, last, _ := strings.Cut(out, "\n")
	if code != cli.ExitOK || !strings.HasSuffix(first, `  leader elected: n2, term 8, after n1\n`) ||
		!strings.HasSuffix(last, "  driver killed by ann: driver-3 (latest of 3)\n") {
		t.Errorf("got exit code %d, want 0, the election first and the kills last:\n%s", code, out)
	}
	code, out = command(t, "cluster", "events", "--json", "--server", s.URL)
	var events []api.ClusterEvent
	if err := json.Unmarshal([]byte(out), &events); code != cli.ExitOK || err != nil || len(events) != 2 || events[0].Count != 3 {
		t.Errorf("got exit code %d, %v, want 0 and two events, the first with a count of 3:\n%s", code, err, out)
	}
}

func TestClusterEventsShowsValuesOnlyInWideOutput(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"events":[{"event":"quota set","subject":"queue etl","change":"running 3 (was 2)","count":1}]}`)
	}))
	defer s.Close()
	for flags, want := range map[string]string{"": ": queue etl\n", "-o wide": ": queue etl, running 3 (was 2)\n", "-o json": "must be wide"} {
		if _, out := command(t, strings.Fields("cluster events --server "+s.URL+" "+flags)...); !strings.Contains(out, want) {
			t.Errorf("with %q: got %q, want %q in it", flags, out, want)
		}
	}
}
