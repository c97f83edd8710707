package query

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestTheWarningAboutAMissingUserOnlyPointsToAPrivateJob(t *testing.T) {
	n := fake.NewState()
	id := n.Queue(1, "finance", "ann")[0]
	n.Launch(id, 0)
	n.Apply(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{
		TaskId: id, State: int32(fsmpb.TaskDropped), Reason: 1, HasReason: true, Message: "Failed to chown directory to 'books'",
	}}})
	warning := func() string { return MissingUser(n.State.View(), Time(n.State.View().TimeMs())) }
	assert.Contains(t, warning(), "cannot run tasks as the user 'books'")
	n.SetQuota(&fsm.Quota{Queue: "finance", AllowedUsers: []string{"ann"}, Private: true})
	assert.Equal(t, "the warning", warning(), "a launch failed at 22:13:25 UTC; for the cause, see "+id+" in queue 'finance'")
}

// launches records launches of drivers in a state.
type launches struct{ *fake.StateNode }

// submit queues a driver with an image, or without one.
func (n launches) submit(image string) string {
	spec, _ := proto.Marshal(&specpb.Spec{Properties: []*specpb.KeyValue{{Key: sparkconf.DockerImage.Name, Value: image}}})
	return n.Apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", Queue: "finance", User: "ann", Spec: spec}).DriverId
}

// launch launches a driver on each agent in turn. It succeeds on those in upper case, and does not start on the others. A "!" ends it.
func (n launches) launch(id, agents string) {
	for _, agent := range strings.Split(agents, "") {
		if agent == "!" {
			n.Apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: id})
			return
		}
		d, _ := n.State.Driver(id)
		l := &fsmpb.Launch{DriverId: id, Attempt: d.NextAttempt, TaskId: fsm.TaskID(id, d.NextAttempt), AgentId: strings.ToLower(agent)}
		n.Apply(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{l}})
		image, _ := specpb.Property(d.Spec, sparkconf.DockerImage.Name)
		st := &fsm.Status{TaskId: l.TaskId, State: int32(fsmpb.TaskFinished)}
		if agent == l.AgentId {
			st = &fsm.Status{TaskId: l.TaskId, State: int32(fsmpb.TaskDropped), Reason: 21, HasReason: true}
			st.Message = fmt.Sprint("no ", string(image), " in try ", l.Attempt)
		}
		n.Apply(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{st}})
	}
}

func (n launches) failing(after time.Duration) []api.FailingAgent {
	return FailingAgents(n.State.View(), Time(n.State.View().TimeMs()).Add(after))
}

func TestWhichAgentsCountAsFailing(t *testing.T) {
	for _, test := range []struct {
		name    string
		drivers string // for each, its image and its launches
		want    string // the failing agents, each with its number of failures
	}{
		{"two failures", "x:aB x:aB", ""},
		{"three failures", "x:aB x:aB x:a", "a3"},
		{"one driver on the only agent", "x:aaa", ""},
		{"a start since", "x:a x:a x:a y:A", ""},
		{"a start before", "x:A x:a x:a x:a", "a3"},
		{"a start in between", "x:a x:a x:A x:a x:a x:a", "a3"},
		{"a start without Docker", "x:a x:a x:a :A", "a3"},
		{"a start with Docker after failed fetches", ":a :a :a x:A", ""},
		{"a start without Docker after failed fetches", ":a :a :a :A", ""},
		{"two drivers that wait", ":ababa :ababa", ""},
		{"three drivers that fail everywhere", "x:ab x:ab x:ab", ""},
		{"three drivers that have started elsewhere", ":abC :abC :abC", "a3 b3"},
		{"a missing file in many drivers", "x:C :abab! :abab! :abab!", ""},
		{"a wrong image in many drivers", "x:abab! x:abab! x:abab! x:abab!", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			n := launches{fake.NewState()}
			for driver := range strings.FieldsSeq(test.drivers) {
				image, agents, _ := strings.Cut(driver, ":")
				n.launch(n.submit(image), agents)
			}
			var got []string
			for _, a := range n.failing(0) {
				got = append(got, fmt.Sprint(a.ID, a.Launches))
			}
			assert.Equal(t, "the failing agents", strings.Join(got, " "), test.want)
		})
	}
}

func TestAFailingAgentShowsItsLastErrorForAnHourUnlessThatIsPrivate(t *testing.T) {
	n := launches{fake.NewState()}
	var id string
	for range 3 {
		id = n.submit("x")
		n.launch(id, "a")
	}
	assert.Equal(t, "the error", n.failing(59 * time.Minute)[0].LastError, "no x in try 0")
	assert.Equal(t, "the failing agents an hour later", len(n.failing(time.Hour)), 0)
	n.SetQuota(&fsm.Quota{Queue: "finance", AllowedUsers: []string{"ann"}, Private: true})
	assert.Equal(t, "the error", n.failing(0)[0].LastError, "for the cause, see "+id+" in queue 'finance'")
}

func TestAnExclusionOnlyPointsToAPrivateJobAfterItsFailuresAreForgotten(t *testing.T) {
	n := launches{fake.NewState()}
	x := &fsm.AgentExclusion{AgentId: "a", UntilMs: 1, Reason: "no payroll.jar", Job: "d-1", Queue: "finance"}
	n.Apply(fsmpb.NumberChangeAgentExclusion, &fsmpb.ChangeAgentExclusion{Next: x})
	assert.Equal(t, "the error", n.failing(0)[0].LastError, x.Reason)
	n.SetQuota(&fsm.Quota{Queue: "finance", AllowedUsers: []string{"ann"}, Private: true})
	assert.Equal(t, "the error", n.failing(0)[0].LastError, "for the cause, see d-1 in queue 'finance'")
}
