package backend

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// recordingLog remembers the latest command of each kind.
type recordingLog struct {
	Log
	bodies sync.Map // by fsmpb.Number
}

func (l *recordingLog) Propose(ctx context.Context, data []byte) ([]byte, error) {
	var c fsmpb.Command
	if err := proto.Unmarshal(data, &c); err != nil {
		return nil, err
	}
	l.bodies.Store(fsmpb.Number(c.Number), c.Body)
	return l.Log.Propose(ctx, data)
}

// take decodes the latest command with this number into body, and forgets it.
func take[M proto.Message](t *testing.T, l *recordingLog, n fsmpb.Number, body M) M {
	t.Helper()
	data, found := l.bodies.LoadAndDelete(n)
	if !found {
		t.Fatalf("%s was not proposed", fsm.CommandName(n))
	}
	if err := proto.Unmarshal(data.([]byte), body); err != nil {
		t.Fatal(err)
	}
	return body
}

func recordingSuite(t *testing.T, pairs ...string) (*suite, *recordingLog) {
	log := new(recordingLog)
	return suiteWith(t, func(c *Config) { log.Log, c.Log = c.Log, log }, pairs...), log
}

func TestEveryFieldOfARegistrationIsPassedOn(t *testing.T) {
	_, log := recordingSuite(t, "spark.mesos.driver.frameworkId", "fw")
	// Only hosted applications have a Spec. At first there is only the default profile.
	testutil.WritesEveryField(t, take(t, log, fsmpb.NumberRegisterApp, new(fsmpb.RegisterApp)),
		"Spec Options Totals.Profile Totals.Cores Totals.HeapMib Totals.MemMib Totals.Gpus Totals.Hosts Totals.Resources")
}

func TestEveryFieldOfTheTotalsIsPassedOn(t *testing.T) {
	s, log := recordingSuite(t)
	command := func(want *Totals) *fsmpb.SetTotals {
		if p := &want.Profiles[0]; !strings.Contains(p.Resources, ":") {
			p.Resources += ":1"
		}
		s.do(s.RequestTotalExecutors(t.Context(), *want))
		return take(t, log, fsmpb.NumberSetTotals, new(fsmpb.SetTotals))
	}
	totals := func() *Totals {
		want := testutil.Filled[Totals]()
		want.ProfileHosts = map[uint32]map[string]int{want.Profiles[0].ID: {"h": 1}}
		return want
	}
	testutil.ReadsEveryField(t, totals, command, "")
	c := command(totals())
	c.Totals = c.Totals[1:]                             // without the default profile
	testutil.WritesEveryField(t, c, "Hosts KeepTotals") // for older nodes, and for hosted applications
}

func TestEveryFieldOfAnExclusionIsPassedOn(t *testing.T) {
	s, log := recordingSuite(t)
	s.do(s.ExcludeHost(t.Context(), "h", time.Hour, "slow disk"))
	testutil.WritesEveryField(t, take(t, log, fsmpb.NumberExcludeHost, new(fsmpb.ExcludeHost)), "AgentId Lift")
}

func TestEveryFieldOfALaunchIsRecorded(t *testing.T) {
	s := newSuite(t, "spark.mesos.gpus.max", "2")
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Profiles: []Profile{{ID: 1, Total: 2, Cores: 1, GPUs: 1}}}))
	s.offer(offerOf("1", 4*execMem, 4, gpusOf(2)))
	s.launched("o1")
	e, found := s.cfg.State.Executor("app", "1")
	if !found {
		t.Fatal("the second executor is missing")
	}
	testutil.WritesEveryField(t, e, "Uploads CPUs Name First Key Ports "+ // only for tasks
		"StartedMs RunningMs RunningClockMs EndedMs EndSeq Last Dropped Reason MaintenanceMs LeaveReason LeaveByMs PreemptedBy KillClockMs") // set later
}
