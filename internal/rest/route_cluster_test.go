package rest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/httpclient"
	"github.com/ha-dispatcher/ha-dispatcher/internal/httplimit"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// adminNode is a node that records the requests of operators.
type adminNode struct {
	*node
	asked []string
	err   error
	text  string
	told  []string // to the journal
}

var _ Admin = (*adminNode)(nil)

func (a *adminNode) note(format string, args ...any) error {
	a.asked = append(a.asked, fmt.Sprintf(format, args...))
	return a.err
}

func (a *adminNode) Administer(_ context.Context, name string, c api.ClusterChange) (any, error) {
	if c.ID == "malformed" {
		return nil, console.Usagef("the request is malformed")
	}
	body, _ := json.Marshal(c)
	if name == "verify" {
		return api.Verification{Nodes: []api.NodeChecksum{}}, a.note("%s %s", name, body)
	}
	return nil, a.note("%s %s", name, body)
}

func (a *adminNode) ResetFramework(context.Context) error { return a.note("reset") }

func (a *adminNode) Retire(_ context.Context, r dispatcher.Retirement) error {
	return a.note("retire %+v", r)
}

func (a *adminNode) SaveSnapshot(_ context.Context, w io.Writer, _ bool) error {
	if _, err := io.WriteString(w, a.text); err != nil {
		return err
	}
	return a.note("save")
}

func (a *adminNode) RestoreSnapshot(_ context.Context, r io.Reader, _ bool, _ func(int64)) error {
	raw, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return a.note("restore %s", raw)
}

func (a *adminNode) Record(e *fsm.ClusterEvent) {
	a.told = append(a.told, strings.Join(strings.Fields(fmt.Sprint(e.What, " ", e.Node, e.Subject, " ", e.User, " ", e.Message)), " "))
}

func TestClusterRoutesCallTheAdmin(t *testing.T) {
	for _, tc := range []struct {
		method, path, body string
		status             int
		asked              string
		told               string
	}{
		{http.MethodPost, "/v1/cluster/join", `{"id":"n4","raft":"h:1"}`, 200, `join {"id":"n4","raft":"h:1"}`, "node added n4"},
		{http.MethodPost, "/v1/cluster/join", `{"id":"n4","raft":"h:1","nonVoter":true}`, 200,
			`join {"id":"n4","raft":"h:1","nonVoter":true}`, "node added n4"},
		{http.MethodPost, "/v1/cluster/join", `{"id":"malformed"}`, 400, "", ""},
		{http.MethodPost, "/v1/cluster/join", `{`, 400, "", ""},
		{http.MethodPost, "/v1/cluster/remove", `{"id":"n4"}`, 200, `remove {"id":"n4"}`, "node removed n4"},
		{http.MethodPost, "/v1/cluster/transfer", ``, 200, `transfer {}`, "leadership handed over"},
		{http.MethodPost, "/v1/cluster/transfer", `{"to":"n2"}`, 200, `transfer {"to":"n2"}`, "leadership handed over n2"},
		{http.MethodPost, "/v1/cluster/lift-refusal", ``, 200, `lift-refusal {}`, ""},
		{http.MethodPost, "/v1/cluster/verify", `not JSON`, 200, `verify {}`, ""},
		{http.MethodPost, "/v1/cluster/reset-framework", ``, 200, "reset", "framework reset"},
		{http.MethodPost, "/v1/cluster/restore", `archive`, 200, "restore archive", "snapshot restored"},
		{http.MethodGet, "/v1/cluster/snapshot", ``, 200, "save", "snapshot saved"},
		{http.MethodGet, "/v1/cluster/join", ``, 405, "", ""},
	} {
		n := &adminNode{node: newNode(), text: "archive"}
		w := do(newServer(t, testConfig(), n), tc.method, tc.path, tc.body)
		if got := strings.Join(n.asked, "; "); w.Code != tc.status || got != tc.asked {
			t.Errorf("%s %s %s: %d, asked %q; want %d, %q\n%s", tc.method, tc.path, tc.body, w.Code, got, tc.status, tc.asked, w.Body)
		}
		if got := strings.Join(n.told, "; "); got != tc.told {
			t.Errorf("%s %s: the journal was told %q", tc.method, tc.path, got)
		}
	}
}

func TestOnlyARestoreThatMayHaveTakenEffectIsInTheJournal(t *testing.T) {
	for err, want := range map[error]string{
		raftstore.ErrOutcomeUnknown: "snapshot restored unconfirmed: the request ended before its outcome was known",
		raftstore.ErrNoLeader:       "",
		context.Canceled:            "",
	} {
		n := &adminNode{node: newNode(), err: err}
		do(newServer(t, testConfig(), n), http.MethodPost, "/v1/cluster/restore", "archive")
		if got := strings.Join(n.told, "; "); got != want {
			t.Errorf("after %v, the journal was told %q, want %q", err, got, want)
		}
	}
}

func TestARefusedClusterChangeIsAConflict(t *testing.T) {
	for _, err := range []error{
		raftstore.ErrUnknownMember, raftstore.ErrWrongNode, raftstore.ErrTimersDiffer,
		raftstore.ErrUntrusted, raftstore.ErrBadSnapshot, raftstore.ErrWrongVersion,
	} {
		n := &adminNode{node: newNode(), err: fmt.Errorf("n9: %w", err)}
		w := do(newServer(t, testConfig(), n), http.MethodPost, "/v1/cluster/remove", `{"id":"n9"}`)
		if w.Code != http.StatusConflict || !strings.Contains(w.Body.String(), err.Error()) {
			t.Errorf("%v: got %d %s, want 409 with %q", err, w.Code, w.Body, err.Error())
		}
	}
}

// A truncated snapshot must not look complete.
func TestAFailedSnapshotAbortsTheConnection(t *testing.T) {
	n := &adminNode{node: newNode(), text: "half", err: errors.New("disk")}
	defer func() {
		if recover() != http.ErrAbortHandler {
			t.Error("the reply was ended as if it were whole")
		}
	}()
	do(newServer(t, testConfig(), n), http.MethodGet, "/v1/cluster/snapshot", "")
}

func TestTheJournalListsClusterEvents(t *testing.T) {
	n := newNode()
	n.apply("", fsmpb.NumberRecordEvent,
		&fsmpb.RecordEvent{Event: &fsm.ClusterEvent{What: fsmpb.JournalLeaderElected, Node: "n1", Message: "term 2"}})
	n.apply("", fsmpb.NumberRecordEvent, &fsmpb.RecordEvent{Event: &fsm.ClusterEvent{What: fsmpb.JournalNodeUnhealthy, Node: "n2"}})
	n.fail(raftstore.ErrNoLeader)
	events := get[api.Journal](t, newServer(t, testConfig(), n), "/v1/cluster/events").Events
	if len(events) != 2 || events[0].String() != "node unhealthy: n2" || events[1].String() != "leader elected: n1, term 2" {
		t.Errorf("got %v, want that n2 is unhealthy, then that n1 was elected in term 2", events)
	}
}

func TestABusyNodeReportsTheClusterChangesThatItHasMade(t *testing.T) {
	for _, path := range []string{"/v1/cluster/restore", "/v1/cluster/transfer"} {
		cfg := testConfig()
		cfg.Limits.MaxInFlight = 1
		n := &adminNode{node: newNode()}
		s := newServer(t, cfg, n)
		if !s.inFlight.TryAcquire(httplimit.Client{}, 1) {
			t.Fatal("the only slot is taken, want it free")
		}
		if w := do(s, http.MethodPost, path, ""); w.Code != http.StatusOK || len(n.asked) != 1 || len(n.told) != 1 {
			t.Errorf("%s: got status %d, changes %q, journal %q, want 200 and one of each", path, w.Code, n.asked, n.told)
		}
	}
}

func TestARetirementIsPassedOnInFull(t *testing.T) {
	a := &adminNode{node: newNode()}
	expect(t, a, []expectation{
		{"POST", "/v1/cluster/retire", `{"force":true}`, 200, ""},
		{"POST", "/v1/cluster/retire", "", 200, ""},
		{"POST", "/v1/cluster/reinstate", "", 200, ""},
	})
	assert.Elements(t, "the requests", a.asked,
		[]string{"retire {Undo:false Force:true}", "retire {Undo:false Force:false}", "retire {Undo:true Force:false}"})
}

func TestAFailedComparisonDoesNotLookLikeAgreement(t *testing.T) {
	w := do(newServer(t, testConfig(), &adminNode{node: newNode(), err: raftstore.ErrNoLeader}), "POST", "/v1/cluster/verify", "")
	assert.Equal(t, "status", w.Code, http.StatusServiceUnavailable)
}

func TestASnapshotEndsInAChecksumOnRequest(t *testing.T) {
	s := newServer(t, testConfig(), &adminNode{node: newNode(), text: "archive"})
	w := do(s, http.MethodGet, "/v1/cluster/snapshot", "", "Accept", httpclient.ChecksummedType)
	if err := httpclient.CopyChecksummed(io.Discard, w.Body); err != nil || w.Header().Get("Content-Type") != httpclient.ChecksummedType {
		t.Errorf("got %v with the headers %v, want a checksum", err, w.Header())
	}
}

func TestAgentsAreListedAndBadQueriesRefused(t *testing.T) {
	at := time.Unix(1, 0).UTC()
	cpus := []api.AgentResource{{Name: "cpus", Total: 4, Ours: 1, Free: 3}}
	task := []api.AgentTask{{App: "a", ID: "0", Name: "n", State: "RUNNING", Cores: 0.5, MemMiB: 512}}
	cfg := testConfig()
	cfg.Agents = func(_ context.Context, _ query.Caller, v url.Values) (api.AgentList, error) {
		if v.Get("state") == "BROKEN" {
			return api.AgentList{}, errors.New("unknown state")
		}
		return api.AgentList{
			Agents: []api.Agent{{State: api.AgentDown, Host: "h"}, {
				ID: "S1", Host: "h", State: api.AgentActive, Since: &at, Version: "1.11.0", Attributes: map[string]string{"rack": "a"}, Resources: cpus,
				Reserved: []api.Reservation{{Role: "etl", Name: "cpus", Total: 1}}, Maintenance: &api.Maintenance{Begin: at, End: &at},
				Exclusions: []api.HostExclusion{{App: "a", Until: &at, Reason: "r"}}, Drivers: task, Executors: task,
			}},
			AsOf: at, FromLog: true, Problem: "p", Role: "*", Matching: 2, Resources: cpus, States: map[string]int{"ACTIVE": 1}, Excluded: 1, NextCursor: "x",
		}, nil
	}
	s := newServer(t, cfg, newNode())
	if got := get[api.AgentList](t, s, "/v1/agents?q=rack:a&limit=2"); got.Agents[1].Drivers[0].ID != "0" {
		t.Errorf("got %+v, want driver 0 on the second agent", got)
	}
	for path, want := range map[string]string{"/v1/agents?state=BROKEN": "unknown state", "/v1/agents?rack=a": "unknown parameter 'rack'"} {
		if w := do(s, http.MethodGet, path, ""); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: got %d %s, want 400 with %q", path, w.Code, w.Body, want)
		}
	}
	if w := do(newServer(t, testConfig(), newNode()), http.MethodGet, "/v1/agents", ""); w.Code != http.StatusNotImplemented {
		t.Errorf("without agents: got %d, want 501", w.Code)
	}
}

func TestASnapshotThatFailsAtOnceIsAnErrorResponse(t *testing.T) {
	expect(t, &adminNode{node: newNode(), text: "archive"}, []expectation{
		{"GET", "/v1/cluster/snapshot?files=maybe", "", 400, "true or false"},
		{"GET", "/v1/cluster/snapshot?files=true", "", 200, "archive"}, // this node stores no files
	})
}

// withNonVoter is a node whose cluster has the non-voter n4.
type withNonVoter struct {
	*adminNode
	change string // of the latest event in the journal
}

func (*withNonVoter) Cluster(context.Context) (api.Cluster, error) {
	return api.Cluster{Nodes: []api.ClusterNode{{ID: "n1", Voter: true}, {ID: "n4"}}}, nil
}

func (n *withNonVoter) Record(e *fsm.ClusterEvent) { n.change = e.Change }

func TestTheJournalSaysThatAMovedNonVoterStaysOne(t *testing.T) {
	n := &withNonVoter{adminNode: &adminNode{node: newNode()}}
	s := newServer(t, testConfig(), n)
	for id, want := range map[string]string{"n1": "voter at h:1", "n4": "non-voter at h:1"} {
		statusOf(s, "POST /v1/cluster/join", `{"id":"`+id+`","raft":"h:1"}`)
		assert.Equal(t, "the change of "+id, n.change, want)
	}
}
