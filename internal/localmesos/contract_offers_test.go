package localmesos_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// onlyOffered checks that another agent than this one is offered, several times in a row.
func (f *framework) onlyOffered(agent string) {
	f.t.Helper()
	for range 3 {
		o := f.offer()
		if o.AgentID.Value != agent {
			f.t.Fatalf("offer of %s, although its resources were declined", o.AgentID.Value)
		}
		f.decline(o, noFilter)
	}
}

// declineOne declines the offer of one of two agents for an hour, and the other for now.
func (f *framework) declineOne() (declined, other string) {
	f.t.Helper()
	for agent, o := range f.offersOfAll(2) {
		if declined == "" {
			declined = agent
			f.decline(o, refuseFor(time.Hour))
		} else {
			other = agent
			f.decline(o, noFilter)
		}
	}
	return declined, other
}

func TestOffersObeyFiltersSuppressAndReviveOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{agents: 2}, func(t *testing.T, m eachMesos, f *framework) {
		f.teardown()
		test := func(name string, story func(t *testing.T, f *framework)) {
			t.Run(name, func(t *testing.T) { story(t, subscribe(t, m.addr, codecs.MediaTypeProtobuf, rooted())) })
		}
		test("a filter lasts until it expires or REVIVE", func(t *testing.T, f *framework) {
			_, other := f.declineOne()
			f.onlyOffered(other)
			f.revive()
			for agent, o := range f.offersOfAll(2) {
				if agent == other {
					f.decline(o, refuseFor(time.Hour))
				} else {
					f.decline(o, refuseFor(100*time.Millisecond))
				}
			}
			if o := f.offer(); o.AgentID.Value == other {
				t.Error("offer of the agent whose filter has not expired")
			}
			f.teardown()
		})
		// A leader that hangs is still connected when the next one subscribes.
		test("filters outlive a leader that is replaced", func(t *testing.T, f *framework) {
			_, other := f.declineOne()
			next := f.successor()
			next.onlyOffered(other)
			next.revive()
			next.offersOfAll(2)
			next.teardown()
		})
		test("filters end with the connection", func(t *testing.T, f *framework) {
			f.declineOne()
			f.disconnect()
			next := f.successor()
			next.offersOfAll(2)
			next.teardown()
		})
		test("SUPPRESS lasts until REVIVE or the next subscription", func(t *testing.T, f *framework) {
			other := subscribe(t, m.addr, codecs.MediaTypeProtobuf, rooted(), "*")
			quiet := func(f *framework) { // while another framework gets offers of all agents
				t.Helper()
				other.revive()
				for range 3 {
					for _, o := range other.offersOfAll(2) {
						other.decline(o, noFilter)
					}
				}
				f.silent(scheduler.Event_OFFERS)
				other.teardown() // which also returns the offers that are on their way to it
			}
			f.declineOne()
			f.call(&scheduler.Call{Type: scheduler.Call_SUPPRESS})
			next := f.successor() // with the end of the suppression, the filters end, too
			next.offersOfAll(2)
			last := next.successor("*")
			quiet(last)
			last.revive()
			last.offersOfAll(2)
			last.teardown()
		})
		test("what an ACCEPT leaves is offered again", func(t *testing.T, f *framework) {
			o := f.launch(shell("t", forever))
			f.until("t", mesos.TASK_STARTING, mesos.TASK_RUNNING)
			for {
				again := f.offer()
				if again.AgentID == o.AgentID && cpusOf(again) < cpusOf(o) {
					break
				}
				f.decline(again, noFilter)
			}
			f.teardown()
		})
		test("a KILL right after the ACCEPT is not lost", func(t *testing.T, f *framework) {
			for i := range 10 {
				id := fmt.Sprint("t", i)
				f.launch(shell(id, forever))
				f.kill(id, 0)
				f.reaches(id, mesos.TASK_KILLED)
			}
			f.teardown()
		})
	})
}

func TestInvalidTasksAreRefusedOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{agents: 2}, func(t *testing.T, m eachMesos, f *framework) {
		for text, change := range map[string]func(*mesos.TaskInfo){
			"Task uses no resources": func(t *mesos.TaskInfo) { t.Resources = nil },
			"is more than available": func(t *mesos.TaskInfo) { t.Resources = resourcesOf(100, 32) },
			"Resource 'cpus:-1' is invalid: Invalid scalar resource: value <= 0": func(t *mesos.TaskInfo) { t.Resources = resourcesOf(-1, 32) },
			"Resource 'mem:0' is invalid: Invalid scalar resource: value <= 0":   func(t *mesos.TaskInfo) { t.Resources = resourcesOf(1, 0.0001) },
			"at least one (but not both) of CommandInfo":                         func(t *mesos.TaskInfo) { t.Command = nil },
			"'a/b' contains invalid characters":                                  func(t *mesos.TaskInfo) { t.TaskID.Value = "a/b" },
			"Task uses invalid agent nowhere while agent":                        func(t *mesos.TaskInfo) { t.AgentID.Value = "nowhere" },
			"'kill_policy.grace_period' must be non-negative": func(t *mesos.TaskInfo) {
				t.KillPolicy = &mesos.KillPolicy{GracePeriod: &mesos.DurationInfo{Nanoseconds: -1}}
			},
		} {
			o, task := f.offer(), shell("t", "true")
			task.AgentID = o.AgentID
			change(&task)
			f.accept(noFilter, []mesos.OfferID{o.ID}, task)
			s := f.until(task.TaskID.Value, mesos.TASK_ERROR)
			if s.GetReason() != mesos.REASON_TASK_INVALID || !strings.Contains(s.GetMessage(), text) {
				t.Errorf("%s %q, want %q", s.GetReason(), s.GetMessage(), text)
			}
		}
		held := f.offersOfAll(2)
		var ids []mesos.OfferID
		for _, o := range held {
			ids = append(ids, o.ID)
		}
		f.droppedState("two agents", ids, "Aggregated offers must belong to one single agent. Offer ")
		f.droppedState("used", ids[:1], "Offer "+ids[0].Value+" is no longer valid")
		f.droppedState("none", nil, "No offers specified")
		o := f.offer()
		f.droppedState("twice", []mesos.OfferID{o.ID, o.ID}, "Duplicate offer "+o.ID.Value+" in offer list")
	})
}

// droppedState checks that a task is not launched on offers like these.
func (f *framework) droppedState(id string, offers []mesos.OfferID, text string) {
	f.t.Helper()
	task := shell(id, "true")
	task.AgentID.Value = "any"
	f.accept(noFilter, offers, task)
	s := f.until(id, mesos.TASK_DROPPED)
	if want := "Task launched with invalid offers: " + text; s.GetReason() != mesos.REASON_INVALID_OFFERS || !strings.HasPrefix(s.GetMessage(), want) || s.UUID != nil {
		f.t.Errorf("%s %q, want %q", s.GetReason(), s.GetMessage(), want)
	}
}
