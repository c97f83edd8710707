package framework

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// logOfSelf is the log of the cluster "self".
type logOfSelf struct{ Log }

func (logOfSelf) Status() raftstore.Status {
	return raftstore.Status{Cluster: "self"}
}

// idleRecord is a framework without tasks.
type idleRecord struct {
	Record
	fw fsm.Framework
}

func (r idleRecord) Framework() fsm.Framework     { return r.fw }
func (idleRecord) VisitLiveTasks(func(Task) bool) {}

// replying is a master that sends these replies, and then knows nothing.
func replying(replies ...string) mesosapi.Master {
	return mesosapi.Master{Call: func(_ context.Context, _, _ string, _ []byte, into any) error {
		if len(replies) == 0 {
			return nil
		}
		reply := replies[0]
		replies = replies[1:]
		return json.Unmarshal([]byte(reply), into)
	}}
}

func connectedAs(cluster string) string {
	fw := mesosapi.Framework{ID: "fw", Connected: true, Labels: ownerLabels(cluster, 0)}
	reply, _ := json.Marshal(map[string][]mesosapi.Framework{"frameworks": {fw}})
	return string(reply)
}

func TestWhenARestoredApplicationMaySubscribeAtANewMaster(t *testing.T) {
	removed := fsm.Framework{ID: "dispatcher", State: fsm.FrameworkRemoved, Owner: fsm.Ownership{Pending: true}}
	for name, tc := range map[string]struct {
		replies  []string      // of its master
		last     string        // of the master of its latest subscription
		delay    time.Duration // of that master
		replaces string
		parent   fsm.Framework
		want     string
	}{
		"the owner is at the old master":      {last: connectedAs("other"), want: "yields"},
		"the old master is busy":              {last: connectedAs("other"), delay: 50 * time.Second, want: "yields"},
		"the old master is silent":            {last: "no answer", delay: 10 * time.Second, want: "subscribes"},
		"the old master is up, but not done":  {delay: time.Hour, want: "waits"},
		"an operator has overruled the owner": {last: connectedAs("other"), replaces: "other", want: "subscribes"},
		"its own connection lingers there":    {last: connectedAs("self"), want: "subscribes"},
		"the search for a successor fails":    {replies: []string{"{}", "{}", "no answer"}, want: "waits"},
		"its dispatcher will never subscribe": {parent: removed, want: "subscribes"},
	} {
		synctest.Test(t, func(t *testing.T) {
			fw := fsm.Framework{ID: "fw", Master: "last", Owner: fsm.Ownership{Pending: true, Replaces: tc.replaces}}
			check := ownerCheck{cfg: &Config{
				Log: logOfSelf{}, Record: idleRecord{fw: fw}, AppID: "app", Logger: slog.New(slog.DiscardHandler),
				Parent: func() fsm.Framework { return tc.parent }, Origin: func() string { return "origin" },
			}}
			own := replying(tc.replies...)
			call := func(ctx context.Context, master, path string, body []byte, into any) error {
				if master != "last" {
					return own.Call(ctx, master, path, body, into)
				}
				if !retry.Sleep(ctx, tc.delay) {
					return ctx.Err()
				}
				return json.Unmarshal([]byte(cmp.Or(tc.last, "{}")), into)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := check.beforeSubscribing(ctx, mesosapi.Master{Call: call})
			got := "waits"
			if errors.Is(err, ErrOtherOwner) {
				got = "yields"
			} else if err == nil && ctx.Err() == nil {
				got = "subscribes"
			}
			if got != tc.want {
				t.Errorf("%s: got %s (%v), want %s", name, got, err, tc.want)
			}
		})
	}
}

// busyRecord is a framework with a live task.
type busyRecord struct{ idleRecord }

func (busyRecord) VisitLiveTasks(visit func(Task) bool) { visit(Task{}) }

func TestATeardownIsAdvisedOnlyIfNoElectionExplainsTheTasksAtTheLastMaster(t *testing.T) {
	const running = `{"frameworks":[{"id":"fw","tasks":[{"state":"TASK_RUNNING"}]}]}`
	synctest.Test(t, func(t *testing.T) {
		fw := fsm.Framework{ID: "fw", Master: "last"}
		check := ownerCheck{cfg: &Config{Log: logOfSelf{}, Record: busyRecord{idleRecord{fw: fw}}}}
		find := func(own mesosapi.Master) error {
			call := func(ctx context.Context, master, path string, body []byte, into any) error {
				if master == "last" {
					return json.Unmarshal([]byte(running), into)
				}
				return own.Call(ctx, master, path, body, into)
			}
			_, err := check.findIncumbent(t.Context(), mesosapi.Master{Call: call}, check.contender(fw), fw)
			return err
		}
		waitsWithoutAdvice := func(own mesosapi.Master) {
			t.Helper()
			err := find(own)
			assert.ErrorIs(t, "the finding", err, errRunsElsewhere)
			assert.NotContains(t, err, "tear")
		}
		for range 2 { // elections
			waitsWithoutAdvice(replying())
			time.Sleep(time.Minute)
			waitsWithoutAdvice(replying())
			assert.NoError(t, find(replying("{}", "{}", running))) // an agent has returned between the questions
			time.Sleep(time.Hour)
		}
		hiding := mesosapi.Master{Call: func(context.Context, string, string, []byte, any) error { return mesosapi.ErrFrameworkHidden }}
		for range 2 {
			waitsWithoutAdvice(hiding)
			time.Sleep(time.Hour)
		}
		waitsWithoutAdvice(replying())
		time.Sleep(maxElectionTime)
		assert.ErrorContains(t, find(replying()), "tear the framework down")
	})
}

func TestAFrameworkIsNotTornDownWhileAnotherClusterMayOwnIt(t *testing.T) {
	hook := mesosapi.HookOf(withOwnerGuard(t.Context(), logOfSelf{}, "fw"))
	for reply, allowed := range map[string]bool{"{}": true, connectedAs("self"): true, connectedAs("other"): false, "no answer": false} {
		if _, err := hook(t.Context(), replying("{}", reply)); (err == nil) != allowed {
			t.Errorf("the reply %s gives %v", reply, err)
		}
	}
}

func TestADisplacedClusterWaitsForAnAnswerAndACopyDoesSoFirst(t *testing.T) {
	for _, c := range []struct {
		owner     fsm.Ownership
		displaced int32
		want      bool
	}{
		{fsm.Ownership{}, 1, false}, {fsm.Ownership{}, 2, true}, {fsm.Ownership{Confirmed: true}, 2, false},
		{fsm.Ownership{Pending: true}, 0, false}, {fsm.Ownership{Pending: true}, 1, true},
	} {
		check := ownerCheck{cfg: &Config{Record: idleRecord{fw: fsm.Framework{Owner: c.owner}}}}
		check.displaced.Store(c.displaced)
		assert.Equal(t, fmt.Sprintf("%+v waits", c), check.needsAnswer(), c.want)
	}
}

func TestAClusterThatGaveUpOnAnAnswerWaitsAgainLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var check ownerCheck
		check.gaveUp.Store(new(time.Now()))
		assert.Equal(t, "it has just given up", check.hasJustGivenUp(), true)
		time.Sleep(restoredAnswerTimeout)
		assert.Equal(t, "it has just given up after the timeout", check.hasJustGivenUp(), false)
	})
}

func TestADeferredAcknowledgmentSparesTheEndOfAnotherClustersTask(t *testing.T) {
	s := &Session{unconfirmed: true, launched: map[string]bool{"own": true}, acks: newAckSender(t.Context(), nil, nil)}
	s.acks.workers = maxConcurrentAcks // so that the acknowledgments stay in the queue
	for _, task := range []string{"own", "other"} {
		s.AcknowledgeLater(&mesos.TaskStatus{TaskID: mesos.TaskID{Value: task}, State: new(mesos.TASK_FINISHED)})()
	}
	assert.Elements(t, "the acknowledgments", s.acks.queue, []ack{{task: "own"}})
}

func TestAFrameworkIsNotTornDownAgainWhileItsOwnerIsInDoubt(t *testing.T) {
	guard := func(reply string) error {
		_, err := mesosapi.HookOf(withOwnerGuard(t.Context(), logOfSelf{}, "fw"))(t.Context(), replying("{}", reply))
		return err
	}
	assert.NoError(t, guard(connectedAs("self")))
	labels := append(ownerLabels("self", 0), mesosapi.Label{Key: unconfirmedLabel, Value: "false"})
	reply := assert.Must(json.Marshal(map[string][]mesosapi.Framework{"frameworks": {{ID: "fw", Labels: labels}}}))
	assert.ErrorContains(t, guard(string(reply)), "without knowing the framework's owner")
}

// recordOfUse is a framework without tasks whose ID may be unused.
type recordOfUse struct {
	idleRecord
	unused bool
}

func (r recordOfUse) Unused() bool { return r.unused }

func TestOnlyAnUnusedIDNeedsNoConfirmationAfterASilentMaster(t *testing.T) {
	silent := mesosapi.Master{Call: func(context.Context, string, string, []byte, any) error { return mesosapi.ErrUnanswered }}
	for _, c := range []struct{ unused, restored, unconfirmed bool }{{true, false, false}, {false, false, true}, {true, true, true}} {
		synctest.Test(t, func(t *testing.T) {
			fw := fsm.Framework{ID: "fw", State: fsm.FrameworkDisconnected, Owner: fsm.Ownership{Pending: c.restored}}
			check := ownerCheck{cfg: &Config{
				Log: logOfSelf{}, Record: recordOfUse{idleRecord{fw: fw}, c.unused}, Logger: slog.New(slog.DiscardHandler),
			}}
			labels, err := check.beforeSubscribing(t.Context(), silent)
			assert.NoError(t, err)
			assert.Equal(t, fmt.Sprintf("%+v: unconfirmed", c), check.isUnconfirmed(), c.unconfirmed)
			inc := incumbentOf(mesosapi.Framework{Labels: labels})
			assert.Equal(t, fmt.Sprintf("%+v: its labels", c), [2]bool{inc.unconfirmed, inc.mayBeCopy}, [2]bool{c.unconfirmed, c.restored})
		})
	}
}

func TestARestoredApplicationYieldsOnlyToTheLiveSuccessorOfARival(t *testing.T) {
	for _, c := range []struct {
		cluster   string
		connected bool
		want      error
	}{{"other", true, ErrOtherOwner}, {"other", false, nil}, {"self", true, nil}, {"replaced", true, nil}} {
		synctest.Test(t, func(t *testing.T) {
			fw := fsm.Framework{ID: "fw", Owner: fsm.Ownership{Pending: true, Replaces: "replaced"}}
			check := ownerCheck{cfg: &Config{
				Log: logOfSelf{}, Record: idleRecord{fw: fw}, AppID: "app", Logger: slog.New(slog.DiscardHandler),
				Origin: func() string { return "origin" },
			}}
			labels := assert.Must(json.Marshal(append(ownerLabels(c.cluster, 0), mesosapi.Label{Key: originLabel, Value: "origin"})))
			list := fmt.Sprintf(`{"get_frameworks":{"frameworks":[{"connected":%t,`+
				`"framework_info":{"id":{"value":"later"},"labels":{"labels":%s}}}]}}`, c.connected, labels)
			_, err := check.beforeSubscribing(t.Context(), replying("{}", "{}", list))
			assert.ErrorIs(t, fmt.Sprintf("%+v", c), err, c.want)
		})
	}
}
