package e2e_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper/zkmigrate"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// procedure is one of the runbooks, for a healthy cluster of three nodes.
type procedure struct {
	name string
	// overlaps means that it must also work during a fault that loses no data.
	overlaps bool
	do       func(c *campaign, ctx context.Context) error
}

// upgrade needs a cluster that was founded with a hold, so it comes first.
var upgrade = procedure{name: "upgrade and roll back", do: (*campaign).upgradeAndRollBack}

var procedures = []procedure{
	{name: "restore", overlaps: true, do: func(c *campaign, ctx context.Context) error { return c.restoreTimes(ctx, 1) }},
	{name: "restore twice", overlaps: true, do: func(c *campaign, ctx context.Context) error { return c.restoreTimes(ctx, 2) }},
	{name: "recover", do: (*campaign).recoverFromQuorumLoss},
	{name: "move", do: (*campaign).move},
	{name: "replace every disk", overlaps: true, do: (*campaign).replaceEveryDisk},
	{name: "grow to five nodes and shrink", overlaps: true, do: (*campaign).growAndShrink},
}

func TestRealEverythingStoredSurvivesEveryProcedure(t *testing.T) {
	c := newCampaign(t, 0, setup{readme: true, held: true})
	c.storeEverything(t)
	for _, p := range append([]procedure{upgrade}, procedures...) {
		survived := t.Run(p.name, func(t *testing.T) {
			assert.NoError(t, c.upload(t.Context()))
			assert.NoError(t, p.do(c, t.Context()))
			c.heals(t)
			c.checkEverything(t)
			for _, row := range storedAfterTheUpgrade {
				if p.name == upgrade.name {
					row.create(c, t)
				}
				row.check(c, t)
			}
		})
		if !survived {
			return
		}
	}
	t.Run("retire and reinstate", c.goBackWhileRetired)
	c.endEverything(t)
}

// goBackWhileRetired checks the one stored field that cannot be set while the rest is at work.
func (c *campaign) goBackWhileRetired(t *testing.T) {
	_, err := c.api.Retire(t.Context(), true)
	assert.NoError(t, err)
	for _, p := range procedures {
		if slices.Contains([]string{"restore", "recover", "move"}, p.name) {
			assert.NoError(t, p.do(c, t.Context()))
			if !c.state(t).Framework().Retired {
				t.Errorf("%s has ended the retirement", p.name)
			}
		}
	}
	c.must(t, "cluster reinstate --yes")
	c.heals(t)
	c.checkEverything(t)
}

// forgottenFor is how long a cluster works on before a procedure goes back in time. Its schedules run meanwhile.
const forgottenFor = 3 * time.Second

// makeForgettableChanges lets the cluster do what it must not repeat once it has forgotten it.
func (c *campaign) makeForgettableChanges(ctx context.Context) {
	c.session.replaceAnExecutor(ctx)
	pause(ctx, forgottenFor)
}

func (c *campaign) restoreTimes(ctx context.Context, times int) error {
	r, err := c.saveArchive(ctx)
	for i := 0; i < times && err == nil; i++ {
		c.makeForgettableChanges(ctx)
		err = c.restoreFromArchive(ctx, r)
	}
	return err
}

func (c *campaign) recoverFromQuorumLoss(ctx context.Context) error {
	members := c.members()
	survivor := members[rand.New(rand.NewPCG(c.seed, 1)).IntN(len(members))]
	r, err := c.beforeGoingBack(ctx)
	if err == nil { // it has everything up to here
		_, err = c.observer.drivers(ctx, c.cluster.rest(survivor), "linearizable")
	}
	if err != nil {
		return err
	}
	c.hold(survivor, syscall.SIGKILL)
	c.makeForgettableChanges(ctx)
	r.began = c.history.now()
	lost := c.others(survivor)
	for _, m := range lost {
		c.hold(m, syscall.SIGKILL)
		err = errors.Join(err, c.wipe(m))
	}
	r.ended, r.known = c.history.now(), true
	c.noteRestore(r)
	nodes := c.cluster.Info().Nodes
	command := fmt.Sprintf("ha-dispatcher cluster recover --offline %s --peers %s=%s --yes",
		c.data(survivor), c.id(survivor), nodes[survivor].Raft)
	err = errors.Join(err, c.persist(ctx, command))
	for _, m := range members {
		c.release(m)
	}
	for _, m := range lost {
		err = errors.Join(err, c.persist(ctx, "ha-dispatcher cluster join "+c.id(m)+" "+nodes[m].Raft))
	}
	return errors.Join(err, c.resume(ctx))
}

// move restores a backup into a new cluster on the first three hosts.
func (c *campaign) move(ctx context.Context) error {
	r, err := c.saveArchive(ctx)
	if err != nil {
		return err
	}
	c.makeForgettableChanges(ctx)
	c.clientsBlocked.Lock() // as the runbook says
	defer c.clientsBlocked.Unlock()
	if err := c.awaitSparkDrivers(ctx); err != nil {
		return err
	}
	c.moves.Add(1)
	defer c.moves.Add(1)
	for i := range c.machines {
		c.hold(i, syscall.SIGKILL)
		err = errors.Join(err, c.wipe(i))
	}
	for i := range c.machines {
		c.setMember(i, i < 3)
		c.release(i)
	}
	return errors.Join(err, c.restoreFromArchive(ctx, r))
}

// awaitSparkDrivers waits until no driver is left that could register an application with a new cluster.
func (c *campaign) awaitSparkDrivers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	for ; ctx.Err() == nil; pause(ctx, 100*time.Millisecond) {
		listed, err := c.observer.drivers(ctx, c.cluster.up(), "linearizable")
		starting := func(sub *submission) bool {
			d, found := listed[sub.id]
			return sub.app != "" && found && d.FinishedAt == nil
		}
		if err == nil && !slices.ContainsFunc(c.subs, starting) {
			return nil
		}
	}
	return errors.New("the Spark drivers do not end")
}

func (c *campaign) replaceEveryDisk(ctx context.Context) error {
	for _, m := range c.members() {
		c.hold(m, syscall.SIGKILL)
		err := c.wipe(m)
		c.release(m)
		if err := errors.Join(err, c.persist(ctx, "ha-dispatcher cluster health")); err != nil {
			return err
		}
	}
	return nil
}

// growAndShrink adds both spare hosts, and at once removes two of the earlier members.
func (c *campaign) growAndShrink(ctx context.Context) error {
	before := c.members()
	for i := range c.machines {
		if !slices.Contains(before, i) {
			if err := c.join(ctx, i); err != nil {
				return err
			}
		}
	}
	return errors.Join(c.leave(ctx, before[0]), c.leave(ctx, before[1]))
}

// upgradeAndRollBack takes a held cluster to the last release and back, and then finishes the upgrade.
func (c *campaign) upgradeAndRollBack(ctx context.Context) error {
	restartAll := func(program string) error {
		for _, m := range c.members() {
			c.hold(m, syscall.SIGTERM)
			c.use(m, program)
			c.release(m)
			if err := c.persist(ctx, "ha-dispatcher cluster health"); err != nil {
				return err
			}
		}
		return nil
	}
	if err := restartAll(c.lastRelease); err != nil {
		return err
	}
	if err := errors.Join(c.upload(ctx), restartAll(c.program)); err != nil {
		return err
	}
	return errors.Join(writeProperties(c.cluster.dir, false), restartAll(c.program))
}

// This file has the rows of everythingStored whose fields no route shows exactly.

// state returns the replicated state, from a new backup.
func (c *campaign) state(t *testing.T) *fsm.View {
	t.Helper()
	c.must(t, "cluster snapshot save state.snap")
	archive, err := os.ReadFile(filepath.Join(c.cluster.dir, "state.snap"))
	assert.NoError(t, err)
	var snapshot bytes.Buffer
	_, err = raftstore.ReadArchive(bytes.NewReader(archive), &snapshot, "", "")
	state := fsm.New()
	assert.NoError(t, errors.Join(err, state.Restore(&snapshot)))
	return state.View()
}

// awaitOutput runs a command of the program until it prints a text.
func (c *campaign) awaitOutput(t *testing.T, command, want string) {
	t.Helper()
	eventually(t, command+" to print "+want, func() string {
		if out := c.must(t, command); !strings.Contains(out, want) {
			return fmt.Sprintf("it prints %q", out)
		}
		return ""
	})
}

// costlyApp is the application of the long driver. Both keep running, because a busy cluster soon forgets what has ended.
const costlyApp = "costly"

// runCostlyExecutor runs one executor that fetches its driver's upload, and notes what it has cost.
func (c *campaign) runCostlyExecutor(t *testing.T) {
	app, closeDriver, err := application(costlyApp)
	assert.NoError(t, err)
	t.Cleanup(closeDriver)
	app.SparkHome = c.spark
	app.FailoverTimeoutMs = time.Hour.Milliseconds()
	app.Properties["spark.mesos.driver.frameworkId"] = importedFramework + "-" + c.longDriver
	_, _, err = c.api.RegisterApp(t.Context(), app, client.NewKey(), 10*time.Second)
	assert.NoError(t, err)
	c.awaitOutput(t, "apps executors "+costlyApp, "RUNNING")
	c.must(t, "apps scale "+costlyApp+" 0")
	list, err := c.api.AppExecutors(t.Context(), costlyApp)
	assert.NoError(t, err)
	for _, e := range list.Executors {
		c.must(t, "apps kill "+costlyApp+" "+e.ID)
	}
	c.awaitOutput(t, "apps status --json "+costlyApp, `"live": 0`)
	a, _ := c.state(t).App(costlyApp)
	c.spent = a.Spent
}

func (c *campaign) checkCostlyExecutor(t *testing.T) {
	v := c.state(t)
	d, _ := v.Driver(c.longDriver)
	if _, spent := v.Cost(d, time.Now().UnixMilli()); spent.CoreMs == 0 || !proto.Equal(spent, c.spent) {
		t.Errorf("the executors of %s have cost %v, want %v, and more than nothing", d.ID, spent, c.spent)
	}
	if e, found := v.Executor(costlyApp, "0"); !found || !e.Uploads {
		t.Errorf("got the executor %+v, want one that has fetched uploads", e)
	}
}

const weeklyCron = "0 2 * 11 MON"

// backfillWithAnotherRule runs one time of a paused schedule, and leaves it waiting to run again with a new expression.
func (c *campaign) backfillWithAnotherRule(t *testing.T) {
	const day = " --from 2019-11-11 --to 2019-11-11"
	c.must(t, "schedule set report --cron '0 2 * 11 *' --timezone UTC -- "+small+" --command true")
	c.must(t, "schedule pause report")
	c.must(t, "schedule backfill report --ignore-pause"+day)
	c.awaitOutput(t, "schedule times report --json"+day, `"succeeded"`)
	c.must(t, "schedule update report --cron '"+weeklyCron+"'")
	c.must(t, "schedule backfill report --yes"+day)
}

// checkBackfill checks that the time keeps its new expression. Going back in time stops the backfill, and moves the
// expression to the outcomes.
func (c *campaign) checkBackfill(t *testing.T) {
	ms := time.Date(2019, time.November, 11, 2, 0, 0, 0, time.UTC).UnixMilli()
	s, _ := c.state(t).Schedule("report")
	wentBack := s.RestoredFromMs != 0
	surely := slices.ContainsFunc(c.restores, func(r restore) bool { return r.known })
	if surely && !wentBack {
		t.Errorf("the schedule is not marked as restored, want it marked after the restores %+v", c.restores)
	} else if wentBack && len(c.restores) == 0 {
		t.Errorf("the time that the schedule was restored from: got %d, want 0, as there was no restore", s.RestoredFromMs)
	}
	want := []fsm.BackfillRule{{Cron: weeklyCron, Timezone: "UTC", TimesMs: []int64{ms}}}
	if wentBack {
		want = nil
		if rule := schedule.DecodeRecord(s.Outcomes).Rule(ms); rule.Cron != weeklyCron {
			t.Errorf("the stopped backfill has left the rule %+v, want %s", rule, weeklyCron)
		}
	}
	if !reflect.DeepEqual(s.Backfill.Rules, want) {
		t.Errorf("the backfill has the rules %+v, want %+v", s.Backfill.Rules, want)
	}
}

// stored is one kind of thing that a cluster stores.
type stored struct {
	records string                          // the fields of a snapshot that hold it
	create  func(c *campaign, t *testing.T) // nil if every cluster has it
	check   func(c *campaign, t *testing.T) // that it is there, that it works, and that no work was repeated
}

var everythingStored = []stored{
	{"imports", (*campaign).importADriver, (*campaign).checkImport},
	{"framework policy node event", nil, (*campaign).checkCluster},
	{"driver request", (*campaign).startLongDriver, (*campaign).checkLongDriver},
	{"token", (*campaign).createToken, (*campaign).checkToken},
	{"app executor", (*campaign).startSession, func(c *campaign, t *testing.T) { c.session.check(t) }},
	{"schedule further_run", (*campaign).startTicking, (*campaign).checkTicks},
	{"files", func(c *campaign, t *testing.T) { assert.NoError(t, c.upload(t.Context())) }, (*campaign).checkUploads},
	{"quota claims", (*campaign).guarantee, (*campaign).checkGuarantee},
	{"quota", (*campaign).guaranteeFirmly, (*campaign).checkFirmGuarantee},
	{"files", (*campaign).uploadBundle, (*campaign).checkBundle},
	{"app executor", (*campaign).runCostlyExecutor, (*campaign).checkCostlyExecutor},
	{"schedule", (*campaign).backfillWithAnotherRule, (*campaign).checkBackfill},
	{"memos", (*campaign).finishNamedRun, (*campaign).checkNamedRun},
	{"memos", (*campaign).finishNamedJob, (*campaign).checkNamedJob},
	{"quota", (*campaign).allowStandIns, (*campaign).checkStandIns},
}

// storedAfterTheUpgrade lists the fields that are newer than the last release, and so cannot be stored during a hold.
var storedAfterTheUpgrade = []stored{
	{"pause", (*campaign).pauseAndResume, (*campaign).checkResumed},
	{"counted", (*campaign).noteUsage, (*campaign).checkUsage},
	{"webhook", (*campaign).setWebhook, (*campaign).checkWebhook},
	{"agent_exclusions", (*campaign).pauseHost, (*campaign).checkHostResumed},
}

// pauseHost stores the pause of an agent only briefly, because the jobs need its room. What stays is the record of its end.
func (c *campaign) pauseHost(t *testing.T) {
	var list api.AgentList
	assert.NoError(t, json.Unmarshal([]byte(c.must(t, "agents --json")), &list))
	c.must(t, "agents pause "+list.Agents[0].Host+" --note disk")
	assert.Contains(t, c.must(t, "agents --excluded"), "paused since", "disk")
	c.must(t, "agents resume "+list.Agents[0].Host)
}

func (c *campaign) checkHostResumed(t *testing.T) {
	exclusions := c.state(t).AgentExclusions()
	assert.Equal(t, "whether the backup has the end of the pause", len(exclusions) > 0 && !exclusions[0].Paused, true)
}

func (c *campaign) totalUsage(t *testing.T) api.UsageAmounts {
	report, err := c.api.Usage(t.Context(), api.UsageQuery{From: "2000-01-01"})
	assert.NoError(t, err)
	return report.Total
}

// noteUsage leaves the hours to the check that follows at once. Between two such close reports, they can shrink a little,
// because a job counts as running until its end is committed.
func (c *campaign) noteUsage(t *testing.T) {
	c.must(t, "submit --wait "+small+" --command true")
	c.usage = api.UsageAmounts{Jobs: c.totalUsage(t).Jobs}
}

// checkUsage checks that the totals from before the procedure's backup are still there, and that the running jobs add to them.
// Reports are rounded, so two that follow each other closely can be equal.
func (c *campaign) checkUsage(t *testing.T) {
	before := c.usage
	c.usage = c.totalUsage(t)
	if c.usage.Jobs < max(before.Jobs, 1) || c.usage.CoreHours < before.CoreHours {
		t.Errorf("the usage is %+v, want at least the earlier %+v, and a job", c.usage, before)
	}
	eventually(t, "the running jobs to be counted", func() string {
		if now := c.totalUsage(t); now.CoreHours <= c.usage.CoreHours {
			return fmt.Sprintf("the usage is %+v, after %+v", now, c.usage)
		}
		return ""
	})
}

// setWebhook sets a webhook whose receiver the nodes reach from their namespaces as they do Mesos.
func (c *campaign) setWebhook(t *testing.T) {
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	c.t.Cleanup(receiver.Close)
	forward := assert.Must(fixture.Forward(c.net.Second(), address(receiver.URL)))
	c.t.Cleanup(forward.Close)
	assert.NoError(t, os.WriteFile(filepath.Join(c.cluster.dir, "webhook.url"), []byte("http://"+forward.Addr()), 0o644))
	c.must(t, "queue webhook set default --url-file webhook.url")
}

func (c *campaign) checkWebhook(t *testing.T) { c.must(t, "queue webhook test default") }

// pauseAndResume stores a pause only briefly, because it stops the rest. Each procedure that goes back in time checks its own.
func (c *campaign) pauseAndResume(t *testing.T) {
	c.must(t, "cluster pause")
	assert.Equal(t, "whether a backup has the pause", c.state(t).Pause() != nil, true)
	c.must(t, "cluster resume --yes")
}

func (c *campaign) checkResumed(t *testing.T) { assert.Equal(t, "the pause", c.state(t).Pause(), nil) }

func (c *campaign) allowStandIns(t *testing.T) { c.must(t, "queue allow team ann bob --stand-in") }

func (c *campaign) checkStandIns(t *testing.T) {
	assert.Contains(t, c.must(t, "queue list --json"), `"standIn": true`)
}

func TestEveryKindOfRecordIsTakenThroughTheProcedures(t *testing.T) {
	covered := []string{"actual"} // it only wraps another kind
	for _, row := range slices.Concat(everythingStored, storedAfterTheUpgrade) {
		covered = append(covered, strings.Fields(row.records)...)
	}
	for _, message := range []protoreflect.ProtoMessage{new(fsmpb.Header), new(fsmpb.Record)} {
		fields := message.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			f := fields.Get(i)
			if isRecord := f.Message() != nil || f.IsList(); isRecord && !slices.Contains(covered, string(f.Name())) {
				t.Errorf("%s has no row in everythingStored", f.FullName())
			}
		}
	}
}

func (c *campaign) storeEverything(t *testing.T) {
	t.Helper()
	for _, row := range everythingStored {
		if row.create != nil {
			row.create(c, t)
		}
	}
}

func (c *campaign) checkEverything(t *testing.T) {
	t.Helper()
	for _, row := range everythingStored {
		row.check(c, t)
	}
}

// endEverything ends the work that storeEverything has started.
func (c *campaign) endEverything(t *testing.T) {
	t.Helper()
	c.session.stop(t)
	c.must(t, "apps stop "+costlyApp)
	c.must(t, "schedule pause tick")
	c.must(t, "schedule pause urgent")
	c.must(t, "kill "+c.longDriver)
}

// must runs a command of the program until it succeeds, and returns its standard output.
func (c *campaign) must(t *testing.T, command string) (out string) {
	t.Helper()
	eventually(t, command, func() string {
		var err error
		out, err = c.operator(t.Context(), "ha-dispatcher "+command+" 2>stderr || { cat stderr; false; }")
		if err != nil {
			return fmt.Sprint(err, ": ", out)
		}
		return ""
	})
	return strings.TrimSpace(out)
}

// lines returns what jobs have appended to a file.
func (c *campaign) lines(name string) []string {
	data, _ := os.ReadFile(filepath.Join(c.cluster.dir, name)) // missing until the first has run
	return strings.Fields(string(data))
}

const (
	importedFramework = "imported-framework"
	importedDriver    = storedPrefix + "import"
	small             = "--cores 0.1 --memory 32m"
)

func (c *campaign) importADriver(t *testing.T) {
	job := importapi.Driver{ID: importedDriver, State: "QUEUED", Digest: "digest", Submission: importapi.Submission{
		SparkProperties: map[string]string{
			"spark.app.name": importedDriver, "spark.mesos.dispatcher.command": "echo ran >> " + c.cluster.dir + "/imported",
		},
	}}
	for _, r := range []importapi.Request{{Drivers: []importapi.Driver{job}}, {Complete: true}} {
		r.FrameworkID = importedFramework
		_, err := zkmigrate.Nodes{Client: c.api}.Import(t.Context(), r)
		assert.NoError(t, err)
	}
	c.heals(t)
}

func (c *campaign) checkImport(t *testing.T) {
	record, err := zkmigrate.Nodes{Client: c.api}.ImportRecord(t.Context())
	assert.NoError(t, err)
	if ran := c.lines("imported"); len(record.Entries) != 1 {
		t.Errorf("the record of the import: got %+v, want one entry", record)
	} else if record.Entries[0].Digest != "digest" {
		t.Errorf("the digest in the record of the import: got %q, want \"digest\"", record.Entries[0].Digest)
	} else if len(ran) != 1 {
		t.Errorf("the runs of the imported driver: got %d, want 1", len(ran))
	}
}

func (c *campaign) checkCluster(t *testing.T) {
	eventually(t, "the nodes to describe the cluster", func() string {
		cluster, err := c.api.Cluster(t.Context())
		if err != nil {
			return err.Error()
		}
		unannounced := slices.ContainsFunc(cluster.Nodes, func(n api.ClusterNode) bool { return n.REST == "" })
		if unannounced || cluster.Framework.ID != importedFramework || cluster.Framework.State != "SUBSCRIBED" {
			return fmt.Sprintf("%+v", cluster)
		}
		return ""
	})
	if events := c.must(t, "cluster events"); events == "" {
		t.Error("the journal is empty")
	}
}

func (c *campaign) submitLongDriver(t *testing.T) (id string) {
	return c.must(t, fmt.Sprintf("submit --name %slong --idempotency-key long %s --upload --files long.txt "+
		"--command 'echo started >> %s/long; sleep 3600'", storedPrefix, small, c.cluster.dir))
}

func (c *campaign) startLongDriver(t *testing.T) {
	assert.NoError(t, os.WriteFile(filepath.Join(c.cluster.dir, "long.txt"), []byte("for its executor"), 0o644))
	c.longDriver = c.submitLongDriver(t)
	c.awaitState(t, c.longDriver, "RUNNING")
}

func (c *campaign) checkLongDriver(t *testing.T) {
	if id := c.submitLongDriver(t); id != c.longDriver {
		t.Errorf("the repeated submission of %s has created %s", c.longDriver, id)
	}
	c.awaitState(t, c.longDriver, "RUNNING")
	if starts := len(c.lines("long")); starts != 1 {
		t.Errorf("%s has started %d times", c.longDriver, starts)
	}
}

func (c *campaign) submitNamedRun(t *testing.T) (id string) {
	return c.must(t, fmt.Sprintf("submit --name %srun --run-name once --keep-for 1s --wait %s --command 'echo ran >> %s/named'",
		storedPrefix, small, c.cluster.dir))
}

func (c *campaign) finishNamedRun(t *testing.T) {
	c.awaitDeletion(t, c.submitNamedRun(t))
}

func (c *campaign) awaitDeletion(t *testing.T, id string) {
	eventually(t, "the deletion of "+id, func() string {
		if d, err := c.api.Lookup(t.Context(), id); err != nil || !d.Forgotten {
			return fmt.Sprint(d, err)
		}
		return ""
	})
}

func (c *campaign) checkNamedRun(t *testing.T) {
	c.submitNamedRun(t)
	if runs := len(c.lines("named")); runs != 1 {
		t.Errorf("the named run has run %d times", runs)
	}
}

func (c *campaign) submitNamedJob(t *testing.T, flags string) string {
	return c.must(t, fmt.Sprintf("submit --name %sjob --run-name job --run-generation 7 --keep-for 1s --wait %s %s",
		storedPrefix, small, flags))
}

func (c *campaign) finishNamedJob(t *testing.T) {
	c.awaitDeletion(t, c.submitNamedJob(t, "--command true"))
}

func (c *campaign) checkNamedJob(t *testing.T) {
	assert.Contains(t, c.submitNamedJob(t, "--command true --env TRY=2 --json"), `"environment"`, `"runName": "job"`, `"runGeneration": "7"`)
}

func (c *campaign) awaitState(t *testing.T, id, state string) {
	t.Helper()
	eventually(t, id+" to be "+state, func() string {
		d, err := c.api.Get(t.Context(), id)
		switch {
		case err != nil:
			return err.Error()
		case d.State == state:
			return ""
		case d.FinishedAt != nil:
			t.Fatalf("%s is %s, not %s: %s", id, d.State, state, d.Reason)
		}
		return fmt.Sprintf("%s %+v", d.State, d.Waiting)
	})
}

func (c *campaign) createToken(t *testing.T) {
	if c.cluster.ca != "" {
		c.must(t, "token create ci --role read > ci.token")
	}
}

func (c *campaign) checkToken(t *testing.T) {
	if c.cluster.ca != "" {
		c.must(t, "list --token-file ci.token")
	}
}

func (c *campaign) startTicking(t *testing.T) {
	script := "echo $HA_DISPATCHER_SCHEDULED_TIME >> " + c.cluster.dir + "/ticks\n"
	assert.NoError(t, os.WriteFile(filepath.Join(c.cluster.dir, "tick.sh"), []byte(script), 0o644))
	c.must(t, "schedule set tick --cron '@every 2s' --timezone UTC --overlap allow -- "+
		"--upload --files tick.sh "+small+" --command 'sh tick.sh'")
}

// checkTicks compares the outcomes of a frequent schedule with what has run.
func (c *campaign) checkTicks(t *testing.T) {
	before := len(c.lines("ticks"))
	eventually(t, "the schedule to go on", func() string {
		if len(c.lines("ticks")) == before {
			return c.must(t, "schedule status tick")
		}
		return ""
	})
	var times []api.TimeOutcome
	assert.NoError(t, json.Unmarshal([]byte(c.must(t, "schedule times tick --json --from "+c.began.Format(time.RFC3339))), &times))
	runs := map[string]int{}
	for _, at := range c.lines("ticks") {
		runs[at]++
		if runs[at] > 1 {
			t.Errorf("the time %s has run twice", at)
		}
	}
	outcomes := map[string]int{}
	for _, o := range times {
		outcomes[o.Outcome]++
		ran := runs[o.Time.UTC().Format(time.RFC3339)] > 0
		missing := slices.Contains([]string{api.TimeFailed, api.TimeKilled, api.TimeSkipped, api.TimeMissed, api.TimePaused}, o.Outcome)
		if ran && missing {
			t.Errorf("the time %+v has run, want no run with that outcome", o)
		} else if !ran && o.Outcome == api.TimeSucceeded {
			t.Errorf("the time %+v has not run, want a run with that outcome", o)
		}
	}
	c.note("the outcomes of the schedule: %v", outcomes)
}

// upload stores a new file for a schedule that is never due.
func (c *campaign) upload(ctx context.Context) error {
	c.clientsBlocked.RLock()
	defer c.clientsBlocked.RUnlock()
	u := &submission{command: command{name: fmt.Sprint("upload-", c.history.now().Milliseconds())}, called: c.history.now()}
	out, err := c.operator(ctx, fmt.Sprintf("echo %s > %[1]s; ha-dispatcher schedule set %[1]s --cron '0 0 29 2 *' -- "+
		"--upload --files %[1]s %s --command 'cat %[1]s >> %[3]s/uploads'", u.name, small, c.cluster.dir))
	if err != nil {
		return fmt.Errorf("%s: %w: %s", u.name, err, out)
	}
	u.answered = c.history.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.uploads = append(c.uploads, u)
	return nil
}

// checkUploads runs a job with each file, whether or not its upload was acknowledged.
func (c *campaign) checkUploads(t *testing.T) {
	list, err := c.api.Schedules(t.Context())
	assert.NoError(t, err)
	assert.NoError(t, os.WriteFile(filepath.Join(c.cluster.dir, "uploads"), nil, 0o666))
	var names, runs []string
	for _, s := range list.Schedules {
		if strings.HasPrefix(s.Name, "upload-") {
			run, err := c.api.RunScheduleNow(t.Context(), s.Name)
			assert.NoError(t, err)
			names, runs = append(names, s.Name), append(runs, run.DriverID)
		}
	}
	for _, id := range runs {
		c.awaitState(t, id, "FINISHED")
	}
	if read := slices.Sorted(slices.Values(c.lines("uploads"))); !slices.Equal(read, slices.Sorted(slices.Values(names))) {
		t.Errorf("the jobs have read %v, want %v", read, names)
	}
	for _, u := range c.uploads {
		if !slices.Contains(names, u.name) && !c.forgotten(u) {
			t.Errorf("%s was acknowledged, but is lost", u.name)
		}
	}
	c.note("%d uploaded files were read", len(names))
}

// guarantee starts a schedule whose runs need almost a whole agent, so that they preempt an executor of the session.
func (c *campaign) guarantee(t *testing.T) {
	c.must(t, "queue limit "+guaranteedQueue+" --guaranteed-cores 64")
	c.must(t, fmt.Sprintf("schedule set urgent --cron '@every 10s' --timezone UTC --overlap forbid -- --queue %s --cores 63.5 "+
		"--memory 32m --command 'echo $HA_DISPATCHER_SCHEDULED_TIME >> %s/urgent'", guaranteedQueue, c.cluster.dir))
}

func (c *campaign) checkGuarantee(t *testing.T) {
	if queues := c.must(t, "queue list --json"); !strings.Contains(queues, `"guaranteedCores": 64`) {
		t.Errorf("the guarantee is lost: %s", queues)
	}
	before := len(c.lines("urgent"))
	eventually(t, "a guaranteed job to get its room", func() string {
		if len(c.lines("urgent")) == before {
			return c.must(t, "queue list")
		}
		return ""
	})
	if ran := slices.Sorted(slices.Values(c.lines("urgent"))); len(slices.Compact(slices.Clone(ran))) < len(ran) {
		t.Errorf("a guaranteed job has run twice: %v", ran)
	}
}

func (c *campaign) guaranteeFirmly(t *testing.T) {
	c.must(t, "queue limit reports --guaranteed-cores 0.25 --firm")
}

func (c *campaign) checkFirmGuarantee(t *testing.T) {
	if queues := c.must(t, "queue list --json"); !strings.Contains(queues, `"firm": true`) {
		t.Errorf("the firm guarantee is lost: %s", queues)
	}
}

// uploadBundle gives a schedule so many files that its runs fetch them as one archive. They have the same content,
// because each further one costs several syncs in every procedure.
func (c *campaign) uploadBundle(t *testing.T) {
	names := make([]string, 40)
	for i := range names {
		names[i] = fmt.Sprint("part-", i)
		assert.NoError(t, os.WriteFile(filepath.Join(c.cluster.dir, names[i]), []byte("part"), 0o644))
	}
	c.must(t, fmt.Sprintf("schedule set bundle --cron '0 0 29 2 *' -- %s --upload --files %s "+
		"--command 'for f in %s; do grep -qx part $f || exit 1; done'",
		small, strings.Join(names, ","), strings.Join(names, " ")))
}

func (c *campaign) checkBundle(t *testing.T) {
	run, err := c.api.RunScheduleNow(t.Context(), "bundle")
	assert.NoError(t, err)
	c.awaitState(t, run.DriverID, "FINISHED")
}
