package fsm

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// These tests must not use journalSubjects, or anything else with which the product decides who sees an entry.

// marker is in the IDs and texts of the jobs in the queue finance.
const marker = "takeover"

// journalKinds returns the values of the constants Journal* in the source of package fsmpb.
func journalKinds(t *testing.T) (kinds []string) {
	for _, name := range assert.Must(filepath.Glob("../internal/fsmpb/*.go")) {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		for node := range ast.Preorder(assert.Must(parser.ParseFile(token.NewFileSet(), name, nil, 0))) {
			spec, isValue := node.(*ast.ValueSpec)
			for i := 0; isValue && i < len(spec.Names); i++ {
				if !strings.HasPrefix(spec.Names[i].Name, "Journal") {
					continue
				}
				literal, isLiteral := spec.Values[i].(*ast.BasicLit)
				if !isLiteral {
					t.Fatalf("%s is not a literal; want a kind of journal entry", spec.Names[i].Name)
				}
				kinds = append(kinds, assert.Must(strconv.Unquote(literal.Value)))
			}
		}
	}
	return kinds
}

// journalStep causes an entry of one kind.
type journalStep struct {
	kind    string
	private bool // the entry is about a job in finance
	do      func()
}

// journalSteps returns steps that, in this order, cause every kind of entry. They use the real command where Apply writes the entry.
// The other entries are recorded with the fields that their senders set.
func journalSteps(n *node) []journalStep {
	const app, nightly = marker + "-app", marker + "-schedule"
	markedDriver := func(c *fsmpb.SubmitDriver) {
		inFinance(c)
		c.IdPrefix = marker + "-"
		c.Name = marker
		c.MainClass = marker
		c.Spec = []byte(marker)
	}
	setSchedule := func(name, queue, change string) {
		c := &fsmpb.SetSchedule{Schedule: newSchedule(name, schedule.OverlapAllow), SubmissionChange: change}
		markedDriver(c.Schedule.Driver)
		c.Schedule.Driver.Queue, c.Schedule.Driver.IdPrefix = queue, ""
		if old, found := n.s.View().Schedule(name); found {
			c.Revision = old.Revision
		}
		n.ok(fsmpb.NumberSetSchedule, c)
	}
	hostApp := func(id, queue string) {
		c := hostedApp(id)
		c.Queue = queue
		c.App.Name = id
		c.App.Spec = []byte(id)
		c.App.MaxAgentFailures = 1
		n.ok(fsmpb.NumberHostApp, c)
		n.appEvent(id, FrameworkSubscribe, "fw-"+id)
		for range 3 {
			n.execStatus(id, n.executor(id, "agent"), fsmpb.TaskRunning)
		}
	}
	preempt := func(victim, queue string) {
		n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: queue, GuaranteedCores: 100}})
		claimant := n.submit(func(c *fsmpb.SubmitDriver) {
			markedDriver(c)
			c.Queue, c.IdPrefix = queue, "driver-" // the entry has the claimant's ID, which is not secret
		})
		n.ok(fsmpb.NumberEnforceGuarantees, &fsmpb.EnforceGuarantees{
			Claims: []*Claim{{Queue: queue, DriverId: claimant}}, GraceMs: 30_000,
			Preemptions: []*fsmpb.Preemption{{Executors: []*fsmpb.ExecutorRef{{AppId: victim, Number: 2}}}},
		})
	}
	apply := func(number Number, body proto.Message) func() { return func() { n.ok(number, body) } }
	record := func(e *ClusterEvent) func() { return apply(fsmpb.NumberRecordEvent, &fsmpb.RecordEvent{Event: e}) }
	aboutApp := func(kind string) journalStep {
		return journalStep{kind, true, record(&ClusterEvent{What: kind, Subject: app, User: "root", Message: marker, Change: marker})}
	}
	steps := []journalStep{
		{fsmpb.JournalDriverKilled, true, func() {
			n.ok(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: n.submit(markedDriver), Reason: marker})
		}},
		{fsmpb.JournalDriverKilled, false, func() { n.kill(n.submit(nil)) }},

		{fsmpb.JournalScheduleSet, true, func() { setSchedule(nightly, "finance", marker) }},
		{fsmpb.JournalSchedulePaused, true, apply(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: nightly, Paused: true, Note: marker})},
		{fsmpb.JournalScheduleResumed, true, apply(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: nightly})},
		{fsmpb.JournalRunsMissed, true, func() {
			n.ok(fsmpb.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{
				Name: nightly, Revision: n.schedule(nightly).Revision, NextMs: n.now + minuteMs, Missed: 1, MissedMs: n.now,
			})
		}},
		{fsmpb.JournalBackfillCancelled, true, func() {
			n.ok(fsmpb.NumberRunSchedule,
				&fsmpb.RunSchedule{Name: nightly, TimesMs: []int64{1000, 2000}, Kind: string(fsmpb.RunBackfill), User: "ann"})
			n.ok(fsmpb.NumberCancelBackfill, &fsmpb.CancelBackfill{Name: nightly})
		}},
		{fsmpb.JournalScheduleGiven, true, apply(fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: nightly, Owner: "carl"})},
		{fsmpb.JournalScheduleDeleted, true, apply(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: nightly})},
		{fsmpb.JournalScheduleSet, false, func() { setSchedule("moved", "", "public") }},
		{fsmpb.JournalScheduleSet, true, func() { setSchedule("moved", "finance", "now "+marker) }},
		{fsmpb.JournalScheduleSet, true, func() { setSchedule("moved", "", "was "+marker) }},

		{fsmpb.JournalPreempted, true, func() {
			hostApp(app, "finance")
			preempt(app, "etl")
		}},
		{fsmpb.JournalPreempted, false, func() {
			hostApp("notebook", "adhoc")
			preempt("notebook", "finance")
		}},
		{fsmpb.JournalHostExcluded, true, func() { n.execStatus(app, "0", fsmpb.TaskFailed, func(s *Status) { s.Message = marker }) }},
		aboutApp(fsmpb.JournalHostExcluded), aboutApp(fsmpb.JournalHostAdmitted), aboutApp(fsmpb.JournalAppStopped),
		{fsmpb.JournalFrameworkYielded, true, func() { n.yield(app, "fw-"+app) }},
		// A node may record an entry after its application has been deleted.
		{fsmpb.JournalAppStopped, true, record(&ClusterEvent{What: fsmpb.JournalAppStopped, Subject: marker + "-deleted"})},

		{fsmpb.JournalQuotaSet, false, apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "finance", Paused: true}})},
		{fsmpb.JournalAgentExcluded, false, apply(fsmpb.NumberChangeAgentExclusion, &fsmpb.ChangeAgentExclusion{
			Next: &AgentExclusion{AgentId: "bad", UntilMs: 1, Job: app, Queue: "finance", Reason: marker},
		})},
		{fsmpb.JournalAgentAdmitted, false, func() {
			n.ok(fsmpb.NumberChangeAgentExclusion, &fsmpb.ChangeAgentExclusion{Old: n.s.AgentExclusions()[0], Next: &AgentExclusion{AgentId: "bad"}})
		}},
		{fsmpb.JournalAgentPaused, false, apply(fsmpb.NumberPauseAgent, &fsmpb.PauseAgent{Host: "h", Paused: true})},
		{fsmpb.JournalAgentResumed, false, apply(fsmpb.NumberPauseAgent, &fsmpb.PauseAgent{Host: "h"})},
		{fsmpb.JournalTokenCreated, false, func() { n.token("ci", RoleRead, 0) }},
		{fsmpb.JournalTokenRevoked, false, apply(fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: "ci"})},
		{fsmpb.JournalWebhookSet, false, func() { n.setWebhook("finance", "http://127.0.0.1/"+marker) }},
		{fsmpb.JournalWebhookRemoved, false, func() { n.setWebhook("finance", "") }},
		{fsmpb.JournalMesosDisconnected, false, func() { n.framework(FrameworkDisconnect, "fw") }},
		{fsmpb.JournalMesosConnected, false, apply(fsmpb.NumberFrameworkEvent,
			&fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw", Master: "m:5050"})},
		{fsmpb.JournalFrameworkYielded, false, func() {
			n.yield("", "fw")
			n.ok(fsmpb.NumberSetRetired, &fsmpb.SetRetired{}) // reinstates the cluster
		}},
		{fsmpb.JournalFrameworkRemoved, false, func() { n.framework(FrameworkRemove, "fw") }},
		{fsmpb.JournalSnapshotRestored, false, func() { n.s.Recover(time.UnixMilli(n.now)) }},
		{fsmpb.JournalClusterResumed, false, n.resume},
	}
	// Add a kind here only if its sender puts nothing of a job into the entry.
	for _, kind := range []string{
		fsmpb.JournalLeaderElected, fsmpb.JournalLeadershipHandedOver, fsmpb.JournalNodeStarted, fsmpb.JournalNodeUnhealthy,
		fsmpb.JournalNodeHealthy, fsmpb.JournalNodeAdded,
		fsmpb.JournalNodeRemoved, fsmpb.JournalAgentLost, fsmpb.JournalFrameworkReset, fsmpb.JournalClusterRetired,
		fsmpb.JournalClusterReinstated, fsmpb.JournalQueueFull,
		fsmpb.JournalSnapshotSaved, fsmpb.JournalSnapshotRestored, fsmpb.JournalDriversImported, fsmpb.JournalClusterPaused,
	} {
		steps = append(steps, journalStep{kind, false, record(&ClusterEvent{What: kind, Node: "n1", Subject: "cluster", User: "root"})})
	}
	return steps
}

// markedEntries returns the entries in a user's view of the journal that have the marker in any field.
func (n *node) markedEntries(user string) (entries []string) {
	for e := range n.s.View().SeenBy(user, RoleSubmit).Journal {
		if text := e.String(); strings.Contains(text, marker) {
			entries = append(entries, text)
		}
	}
	return entries
}

// latestEntry returns the latest entry of v's journal, or nil.
func latestEntry(v *View) *ClusterEvent {
	for e := range v.Journal {
		return e
	}
	return nil
}

// wantNoLeak checks that only the members of finance find the marker in the journal.
func (n *node) wantNoLeak(when string) {
	n.t.Helper()
	assert.Elements(n.t, "what another user sees "+when, n.markedEntries("eve"), nil)
	assert.Elements(n.t, "what a client without credentials sees "+when, n.markedEntries(""), nil)
}

func TestNoKindOfJournalEntryRevealsAPrivateJob(t *testing.T) {
	n := subscribed(t)
	n.makePrivate("ann", "bob", "carl")
	produced := map[string]bool{}
	for _, step := range journalSteps(n) {
		before := latestEntry(n.s.View())
		step.do()
		e := latestEntry(n.s.View())
		if e == before || e.What != step.kind {
			t.Fatalf("the latest entry is %v, want a new %q", e, step.kind)
		}
		produced[e.What] = true
		n.wantNoLeak("after " + step.kind)
		assert.Equal(t, "whether the marker is in "+e.String(), strings.Contains(e.String(), marker), step.private)
		assert.Equal(t, "whether another user sees "+e.String(), latestEntry(n.s.View().SeenBy("eve", RoleSubmit)) == e, !step.private)
		assert.Equal(t, "whether a member sees "+e.String(), latestEntry(n.s.View().SeenBy("bob", RoleSubmit)) == e, true)
	}
	want := slices.Sorted(slices.Values(journalKinds(t)))
	assert.Elements(t, "the kinds that journalSteps produces", slices.Sorted(maps.Keys(produced)), want)
	n.restore(snapshot(t, n.s))
	n.wantNoLeak("after a restore")
}

func TestNoKindOfJournalEntryRevealsAJobWhoseQueueBecomesPrivateLater(t *testing.T) {
	for _, set := range []uint32{commandset.SeparateQueuesSince - 1, CommandVersion} {
		n := subscribed(t)
		n.set = set
		for _, step := range journalSteps(n) {
			step.do()
			later := &node{t: t, s: restored(t, snapshot(t, n.s)), index: n.index, now: n.now, set: CommandVersion}
			later.makePrivate("bob")
			later.wantNoLeak("after " + step.kind + " in command set " + strconv.Itoa(int(set)))
		}
	}
}
