package agenthealth

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

// world is a state with some agents, whose names are letters.
type world struct {
	*fake.StateNode
	agents string
}

// play runs steps of the form QUEUE/NAME:LAUNCHES. It submits all their drivers first, unless a step starts with "later.".
// A launch on an agent in upper case succeeds. On one in lower case, it exits with an error, and after a "-", it never starts.
func (w world) play(steps string) {
	all := strings.Fields(steps)
	ids := make([]string, len(all))
	submit := func(step string) string {
		job, launches, _ := strings.Cut(strings.TrimPrefix(step, "later."), ":")
		queue, name, _ := strings.Cut(job, "/")
		c := &fsmpb.SubmitDriver{IdPrefix: "d-", Queue: queue, Name: name, User: "ann", Supervise: len(launches) > 1}
		return w.Apply(fsmpb.NumberSubmitDriver, c).DriverId
	}
	for i, step := range all {
		if !strings.HasPrefix(step, "later.") {
			ids[i] = submit(step)
		}
	}
	for i, step := range all {
		if ids[i] == "" {
			ids[i] = submit(step)
		}
		_, launches, _ := strings.Cut(step, ":")
		launches, neverStarts := strings.CutPrefix(launches, "-")
		for agent := range strings.SplitSeq(launches, "") {
			w.launch(ids[i], agent, neverStarts)
		}
	}
}

func (w world) launch(id, agent string, neverStarts bool) {
	d, _ := w.State.Driver(id)
	l := &fsmpb.Launch{DriverId: id, Attempt: d.NextAttempt, TaskId: fsm.TaskID(id, d.NextAttempt), AgentId: strings.ToLower(agent)}
	w.Apply(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{l}})
	statuses := []*fsm.Status{{TaskId: l.TaskId, State: int32(fsmpb.TaskRunning)}, {TaskId: l.TaskId, State: int32(fsmpb.TaskFailed)}}
	if agent != l.AgentId {
		statuses[1].State = int32(fsmpb.TaskFinished)
	} else if neverStarts {
		statuses = []*fsm.Status{{TaskId: l.TaskId, State: int32(fsmpb.TaskDropped), Reason: 21, HasReason: true}}
	}
	w.Apply(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: statuses})
}

// review commits all changes that are due, and lists the exclusions in force as AGENT or AGENT/QUEUE.
func (w world) review() string {
	for {
		v := w.State.View()
		now := time.UnixMilli(v.TimeMs())
		r := Review{Evidence: Collect(v, now), LogTime: now, InCluster: map[string]bool{}, Describe: func(*fsm.Attempt) string { return "" }}
		for id := range strings.SplitSeq(w.agents, "") {
			r.InCluster[id] = true
		}
		changes, _ := r.Changes()
		if len(changes) == 0 {
			break
		}
		w.Apply(fsmpb.NumberChangeAgentExclusion, changes[0])
	}
	var excluded []string
	for _, x := range w.State.AgentExclusions() {
		if x.UntilMs != 0 {
			excluded = append(excluded, x.AgentId+strings.Replace(x.Team, "queue ", "/", 1))
		}
	}
	slices.Sort(excluded)
	return strings.Join(excluded, " ")
}

func TestWhichAgentsAreExcluded(t *testing.T) {
	for _, test := range []struct{ name, agents, steps, want string }{
		{"two jobs", "ab", "x/j:aB x/k:aB", ""},
		{"one job again and again", "ab", "x/j:aaaaB", ""},
		{"retries that work elsewhere", "ab", "x/j:aB x/k:aB x/l:aB", "a"},
		{"launches that work elsewhere", "ab", "x/j:-aB x/k:-aB x/l:-aB", "a"},
		{"a batch that works elsewhere", "ab", "x/j1:a x/j2:a x/j3:a x/j4:B", "a"},
		{"a batch that fails there too", "ab", "x/j1:a x/j2:a x/j3:a x/j4:b x/j5:B", "a/x"},
		{"a batch after broken jobs", "ab", "x/k:b later.x/j1:a later.x/j2:a later.x/j3:a x/j4:B", "a"},
		{"a job that was fixed", "ab", "x/j:a x/j:a x/j:a later.x/j:B", "a/x"},
		{"another job that works elsewhere", "ab", "x/j:a x/j:a x/j:a x/k:B y/j:B", "a/x"},
		{"a success of the team since", "ab", "x/j:aB x/k:aB x/l:aB x/m:A", ""},
		{"a success of another team since", "ab", "x/j:aB x/k:aB x/l:aB y/m:A", "a/x"},
		{"a success before", "ab", "x/m:A x/j:aB x/k:aB x/l:aB", "a"},
		{"one team of two that cannot use it", "ab", "y/m:A x/j:-aB x/k:-aB x/l:-aB", "a/x"},
		{"one team of two with some bad inputs", "ab", "y/m:B x/j1:a x/j2:a x/j3:a x/j4:B", "a/x"},
		{"the other team fails there too", "ab", "x/j:aB x/k:aB x/l:aB y/m:a", "a"},
		{"two teams", "ab", "x/j:a x/k:a y/j:a y/k:a", "a"},
		{"one team, and a stray failure", "ab", "y/j:a x/j:a x/k:a x/l:a", "a/x"},
		{"two teams, of which one fails everywhere", "ab", "x/j:a x/k:a y/j:a y/k:a y/l:b", ""},
		{"a team that fails everywhere", "ab", "x/j:a x/j:a x/j:a x/j:b", ""},
		{"a wrong image", "abcd", "x/j:-abcd x/k:-abcd x/l:-abcd", ""},
		{"the only agent", "a", "x/j:a x/k:a y/j:a y/k:a", ""},
		{"more than half", "abcd", "x/j:abcD x/k:abcD x/l:abcD", "a b"},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := world{fake.NewState(), test.agents}
			w.play(test.steps)
			assert.Equal(t, "the exclusions", w.review(), test.want)
		})
	}
}

func TestEachTeamKeepsHalfOfTheAgents(t *testing.T) {
	w := world{fake.NewState(), "abcd"}
	w.play("x/j:abD x/k:abD x/l:abD y/m:A y/n:B")
	assert.Equal(t, "the exclusions", w.review(), "a/x b/x")
	w.play("y/j:cD y/k:cD z/j:cD")
	assert.Equal(t, "the exclusions once x has lost half", w.review(), "a/x b/x")
	w.play("y/o:aD y/p:aD z/k:aD")
	assert.Equal(t, "the exclusions after others have failed on one of those", w.review(), "a a/x b/x")
}

func TestWhatEndsAnExclusion(t *testing.T) {
	for _, test := range []struct{ name, steps, want string }{
		{"a success", "y/j:A", ""},
		{"a failure", "y/j:a", "a for 2m0s"},
		{"a job that fails everywhere", "y/j:bcda", "a for 1m0s"},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := world{fake.NewState(), "abcd"}
			w.play("x/j:aB x/k:aB x/l:aB")
			w.review()
			old := w.State.AgentExclusions()[0]
			due := proto.CloneOf(old)
			due.UntilMs = 1
			w.Apply(fsmpb.NumberChangeAgentExclusion, &fsmpb.ChangeAgentExclusion{Old: old, Next: due})
			w.play(test.steps)
			got := w.review()
			x := w.State.AgentExclusions()[0]
			if got != "" {
				got += fmt.Sprint(" for ", Duration(x))
			}
			assert.Equal(t, "the exclusions", got, test.want)
			assert.Equal(t, "the job that is trying the agent", x.TrialJob, "")
		})
	}
}

func TestResumingAnAgentForgetsItsFailures(t *testing.T) {
	w := world{fake.NewState(), "ab"}
	w.play("x/j:aB x/k:aB x/l:aB")
	w.review()
	w.Apply(fsmpb.NumberPauseAgent, &fsmpb.PauseAgent{AgentId: "a"})
	w.play("x/m:aB")
	assert.Equal(t, "the exclusions", w.review(), "")
}

// BenchmarkReviewOf10000Agents has a driver on each agent. Half of the agents are excluded, and a thousand more are failing.
func BenchmarkReviewOf10000Agents(b *testing.B) {
	const numAgents = 10_000
	n := fake.NewState()
	n.Apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 2 * numAgents, RetainedDrivers: 1000, RetryWaitMaxS: 60, DedupWindow: 10})
	sound, failing := n.Queue(numAgents, "x", "ann"), n.Queue(1000, "x", "ann")
	r := Review{InCluster: map[string]bool{}}
	for i := range numAgents {
		r.InCluster[fmt.Sprint(i)] = true
		if i%2 == 0 {
			x := &fsm.AgentExclusion{AgentId: fmt.Sprint(i), SinceMs: n.State.View().TimeMs() + 1e7, UntilMs: 1 << 60}
			n.Apply(fsmpb.NumberChangeAgentExclusion, &fsmpb.ChangeAgentExclusion{Next: x})
		}
	}
	// launch puts the drivers on the agents with the numbers first, first+step, and so on.
	launch := func(ids []string, attempt uint32, first, step int, state fsm.TaskState) {
		for chunk := range slices.Chunk(ids, 100) {
			launches, statuses := new(fsmpb.LaunchDrivers), new(fsmpb.RecordStatuses)
			for _, id := range chunk {
				task := fsm.TaskID(id, attempt)
				launches.Launches = append(launches.Launches, &fsmpb.Launch{DriverId: id, Attempt: attempt, TaskId: task, AgentId: fmt.Sprint(first)})
				statuses.Statuses = append(statuses.Statuses, &fsm.Status{TaskId: task, State: int32(state), Reason: 21, HasReason: true})
				first += step
			}
			n.Apply(fsmpb.NumberLaunchDrivers, launches)
			n.Apply(fsmpb.NumberRecordStatuses, statuses)
		}
	}
	launch(sound, 0, 0, 1, fsmpb.TaskRunning)
	for attempt := range uint32(3) {
		launch(failing, attempt, int(2*attempt+1), 2, fsmpb.TaskDropped)
	}
	v := n.State.View()
	for b.Loop() {
		r.Evidence = Collect(v, time.UnixMilli(v.TimeMs()))
		changes, pending := r.Changes()
		assert.Equal(b, "whether it waits without a change", pending && len(changes) == 0, true)
		assert.Equal(b, "whether an agent is failing", r.IsFailing(r.Agents["101"]), true)
	}
}

// Every page of the web UI asks which agents are failing.
func TestAFlakyBatchIsJudgedWithoutReadingItsDriversAgainAndAgain(t *testing.T) {
	const count = 100
	w := world{fake.NewState(), "ab"}
	w.play(strings.Repeat("x/day1-load:B ", count) + "x/day2-load:b " + strings.Repeat("x/day3-load:a ", count))
	v := w.State.View()
	allocations := testing.AllocsPerRun(1, func() {
		e := Collect(v, time.UnixMilli(v.TimeMs()))
		assert.Equal(t, "whether the agent is failing", e.IsFailing(e.Agents["a"]), false)
	})
	if allocations > 30*count {
		t.Errorf("%v allocations, want at most 30 for each of the %d failures", allocations, count)
	}
}
