package rest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// marker is in every text of the private jobs.
const marker = "merger-plan"

// standing is what a client is to the private jobs. Each standing sees what the ones before it see.
type standing int

const (
	outsider standing = iota
	member
	owner
	operator
	nobody
)

var standings = map[string]standing{
	"eve": outsider, "former": outsider, "anonymous": outsider, "trusted network": outsider,
	"another application": outsider, "another driver": outsider,
	"mia": member, "olga": owner, "root": operator,
}

// teams is a server whose queue "finance" is private. Its jobs belong to olga, who is no longer a member.
type teams struct {
	*host
	t       *testing.T
	server  *Server
	headers map[string][]string // by the names in standings
	ids     map[string][]string // of the private jobs, by the prefix of their paths
	running string              // a private driver
	public  string              // a driver in the default queue
}

func newTeams(t *testing.T) *teams {
	time.Sleep(time.Until(time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC))) // after the node's entries, so that queued drivers are stuck
	c := &teams{host: newHost(), t: t, headers: map[string][]string{}}
	c.set = fsm.CommandVersion
	for _, user := range []string{"eve", "former", "mia", "olga"} {
		c.headers[user] = c.login(t, user, fsm.RoleSubmit)
	}
	c.headers["root"] = c.login(t, "root", fsm.RoleOperate)
	policy := fsm.DefaultPolicy()
	policy.RetainedDrivers = 1
	c.must(fsmpb.NumberSetPolicy, policy)
	c.allow("former", "mia", "olga")

	deleted, ended := c.plantDriver(), c.plantDriver()
	c.node.end(deleted, fsmpb.TaskKilled)
	c.must(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: ended, Reason: marker, User: "root"})
	c.node.end(ended, fsmpb.TaskKilled)
	if _, kept := c.state.Driver(deleted); kept {
		t.Fatalf("%s has not been deleted", deleted)
	}
	c.running = c.plantDriver()
	queued := c.submitAs("olga", "finance", marker)
	drivers := []string{c.running, queued, ended, deleted}

	c.headers["own application"] = c.plantApp("live")
	c.plantApp("over")
	c.must(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "over", Reason: marker})
	c.end("over")
	c.must(fsmpb.NumberRecordEvent,
		&fsmpb.RecordEvent{Event: &fsm.ClusterEvent{What: fsmpb.JournalAppStopped, Subject: "over", Message: marker}})

	for _, name := range []string{"nightly", "gone"} {
		c.setSchedule(name, "finance", marker)
		assert.NoError(t, c.PauseSchedule(t.Context(), name, marker, dispatcher.Request{User: "olga"}))
		assert.Must(c.RunSchedule(t.Context(), name, dispatcher.Request{User: "olga"}))
	}
	c.must(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "gone"})
	c.ids = map[string][]string{
		"/v1/submissions/": drivers, "/v1/drivers/": drivers, "/v1/apps/": {"live", "over"}, "/v1/schedules/": {"nightly", "gone"},
	}

	c.public = c.submitAs("eve", "", "public")
	_, ofDriver, _ := c.launchWithSecrets(c.public)
	c.headers["another driver"] = []string{"Authorization", "Bearer " + ofDriver}
	c.headers["another application"] = c.app(t, "public", 1)
	c.allow("mia")

	cfg := hostConfig(c.host)
	cfg.Auth.TokenFile = tokenFile(t, "admin:"+annsToken)
	cfg.Auth.TrustedNetworks = []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}
	c.server = newServer(t, cfg, c.node)
	return c
}

func (c *teams) must(number fsmpb.Number, body proto.Message) *fsmpb.Result {
	c.t.Helper()
	r := c.apply("", number, body)
	assert.NoError(c.t, fsm.ResultError(r))
	return r
}

// allow makes the queue "finance" private, with these members.
func (c *teams) allow(users ...string) {
	c.must(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "finance", AllowedUsers: users, Private: true}})
}

func (c *teams) submitAs(user, queue, text string) string {
	return assert.Must(c.Submit(c.t.Context(), launch.Submission{
		AppResource: text, MainClass: text, Args: []string{text},
		Properties: map[string]string{"spark.app.name": text, "spark.mesos.dispatcher.queue": queue},
	}, dispatcher.Request{User: user})).DriverID
}

// plantDriver starts a private driver.
func (c *teams) plantDriver() string {
	id := c.submitAs("olga", "finance", marker)
	c.launchDriver(id, &fsm.Status{State: int32(fsmpb.TaskRunning), Message: marker})
	c.write(id, "stdout", marker)
	return id
}

// plantApp registers a private application whose first executor has failed, and returns the header with its secret.
func (c *teams) plantApp(id string) []string {
	c.must(fsmpb.NumberHostApp, &fsmpb.HostApp{
		App: &fsmpb.RegisterApp{
			AppId: id, Name: marker, FrameworkId: "framework-" + id, Totals: []*fsm.ProfileTotal{{Total: 2}},
			Spec: fmt.Appendf(nil, `{"name":%q,"driverUrl":"spark://CoarseGrainedScheduler@h:1"}`, marker),
		},
		Queue: "finance", RegisteredBy: "olga", FailoverTimeoutMs: 600_000, SecretHash: secret.Hash(secret.OfApp(nil, id)),
	})
	c.subscribe(id)
	executor := c.launch(id)
	c.says(id, executor, "Exception in thread \"main\" java.lang.Error: "+marker+"\n")
	c.status(id, executor, fsmpb.TaskRunning, marker)
	c.status(id, executor, fsmpb.TaskFailed, marker)
	return []string{"Authorization", "Bearer " + secret.OfApp(nil, id)}
}

func (c *teams) setSchedule(name, queue, text string) {
	var revision uint64
	if s, found := c.state.View().Schedule(name); found {
		revision = s.Revision
	}
	c.must(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Revision: revision, Schedule: &fsmpb.Schedule{
		Name: name, Cron: "@hourly", Timezone: "UTC", Overlap: schedule.OverlapAllow, Keep: 10, User: "olga",
		Driver: &fsmpb.SubmitDriver{Name: text, MainClass: text, User: "olga", Queue: queue, Spec: []byte(text)},
	}})
}

// ask returns the status, the headers and the body of a response. It reads a stream for a second of virtual time.
func (c *teams) ask(who, method, path, body string) string {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	r := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body))
	r.Header.Set("X-Request-Id", "1")
	if h := c.headers[who]; h != nil {
		r.Header.Set(h[0], h[1])
	}
	if who == "trusted network" {
		r.RemoteAddr = "10.1.0.1:5"
	}
	w := httptest.NewRecorder()
	c.server.ServeHTTP(w, r)
	return fmt.Sprintf("%d %v\n%s", w.Code, w.Header(), w.Body)
}

// probe says how to try a route on the private jobs.
type probe struct {
	shownTo standing // who gets the marker, with each of the queries
	queries []string
	body    string
	creates bool // a taken name is refused, so the response differs from that for an unknown one
}

// probes has an entry for each method and route. GET includes HEAD.
var probes = map[string]probe{
	"POST create":    {shownTo: nobody, body: minimal},
	"POST replace":   {shownTo: nobody, body: minimal},
	"POST named-run": {shownTo: nobody, body: minimal, queries: []string{"name=report"}},
	"POST dry-run":   {shownTo: nobody, body: strings.Replace(minimal, `"t"`, `"`+marker+`"`, 1), queries: []string{"replace=true"}},
	"POST kill":      {shownTo: nobody},
	"POST give-up":   {shownTo: nobody},
	"POST resubmit":  {shownTo: nobody, queries: []string{"", "once=true"}},
	"GET status":     {shownTo: member, queries: []string{"", "consistency=stale"}},
	"GET driver":     {shownTo: member, queries: []string{"", "outcome=true", "consistency=stale"}},
	"GET logs":       {shownTo: member, queries: []string{"", "follow=true", "tail=1", "attempt=1"}},
	"GET drivers": {shownTo: member, queries: []string{
		"", "why=true", "stuck=true", "state=QUEUED", "state=RUNNING", "state=KILLED", "queue=finance", "user=olga",
		"q=" + marker[1:], "name=" + marker, "limit=1&cursor=" + encodeCursor(4),
	}},
	"GET address": {shownTo: nobody, queries: []string{"user=olga&name=" + marker}}, // see TestAnAddressIsThatOfOneUsersOnlyDriver
	"GET events":  {shownTo: member, queries: []string{"since=0", "since=3"}},
	"GET journal": {shownTo: member},

	"GET schedules":                 {shownTo: member, queries: []string{"", "q=" + marker[1:], "q=olga"}},
	"GET schedule":                  {shownTo: member},
	"GET schedule-definition":       {shownTo: member},
	"GET schedule-runs":             {shownTo: member},
	"GET schedule-times":            {shownTo: nobody},
	"GET schedule-outcomes":         {shownTo: nobody},
	"PUT schedule":                  {shownTo: nobody, body: hourlySchedule, creates: true},
	"POST diff-schedule":            {shownTo: nobody, body: hourlySchedule, creates: true},
	"DELETE schedule":               {shownTo: nobody},
	"POST update-schedule":          {shownTo: nobody, body: `{"keep":0}`},
	"POST give-schedule":            {shownTo: operator, body: `{"user":"mia"}`},
	"POST pause-schedule":           {shownTo: owner},
	"POST resume-schedule":          {shownTo: owner},
	"POST run-schedule":             {shownTo: nobody},
	"POST backfill-schedule":        {shownTo: nobody, body: `{"from":"2023-01-01T00:00:00Z","to":"2023-01-01T02:00:00Z"}`},
	"POST cancel-backfill-schedule": {shownTo: nobody},

	"GET apps":              {shownTo: member},
	"POST apps":             {shownTo: nobody, body: `{"id":"live","name":"x","driverUrl":"spark://CoarseGrainedScheduler@h:1"}`},
	"GET app":               {shownTo: member},
	"DELETE app":            {shownTo: nobody},
	"GET app-executors":     {shownTo: member},
	"GET executor-logs":     {shownTo: member, queries: []string{"", "follow=true"}},
	"GET executor-failure":  {shownTo: member},
	"GET app-events":        {shownTo: operator, queries: []string{"", "since=3"}},
	"POST app-force-stop":   {shownTo: nobody},
	"PUT app-totals":        {shownTo: nobody, body: `{"totals":[]}`},
	"POST app-kill":         {shownTo: nobody, body: `{"executors":["0"]}`},
	"POST app-exclude":      {shownTo: nobody, body: `{"host":"h"}`},
	"POST app-admit":        {shownTo: nobody, body: `{"host":"h"}`},
	"POST app-tasks":        {shownTo: nobody, body: `{}`},
	"POST app-tasks-answer": {shownTo: nobody, body: `{}`},
	"POST app-heartbeat":    {shownTo: nobody},

	// These show no jobs, or are only for operators.
	"GET usage": noJobs, "GET queues": noJobs, "GET agents": noJobs, "GET quotas": noJobs, "POST quotas": noJobs, "GET cluster": noJobs,
	"POST join": noJobs, "POST remove": noJobs, "POST transfer": noJobs, "POST verify": noJobs, "POST reset-framework": noJobs,
	"POST lift-refusal": noJobs,
	"POST pause":        noJobs, "GET resume": noJobs, "POST resume": noJobs, "POST pause-agent": noJobs, "POST resume-agent": noJobs,
	"POST retire": noJobs, "POST reinstate": noJobs, "GET snapshot": noJobs, "POST restore": noJobs,
	"POST import": noJobs, "GET import-record": noJobs, "GET tokens": noJobs, "POST tokens": noJobs, "DELETE token": noJobs,
	"GET webhooks": noJobs, "PUT webhook": noJobs, "DELETE webhook": noJobs, "POST webhook-test": noJobs,
	"GET files": noJobs, "POST check-files": noJobs, "POST prune-files": noJobs, "GET file": noJobs, "PUT file": noJobs,
	"GET fetch-file": noJobs, "GET openapi": noJobs, "GET spark-plugin": noJobs,
}

var noJobs = probe{shownTo: nobody}

func TestEveryRouteHidesPrivateJobs(t *testing.T) {
	unused := maps.Clone(probes)
	for _, r := range newServer(t, testConfig(), newNode()).routeTable() {
		for method := range r.methods {
			name := strings.Replace(method, http.MethodHead, http.MethodGet, 1) + " " + r.name
			delete(unused, name)
			t.Run(method+" "+r.name, bubble(func(t *testing.T) {
				p, found := probes[name]
				if !found {
					t.Fatalf("probes has no entry %q: say who may see private jobs on %s", name, r.path)
				}
				c := newTeams(t)
				for who, standing := range standings {
					if standing == outsider {
						c.checkOutsider(who, method, r.path, p)
					}
				}
				for who, standing := range standings {
					if standing >= p.shownTo && method != http.MethodHead {
						newTeams(t).checkInsider(who, method, r.path, p)
					}
				}
			}))
		}
	}
	assert.Elements(t, "probes without a route", slices.Collect(maps.Keys(unused)), nil)
}

// targets returns the ids of the private jobs that a route can name. For any other route, it returns one that is no job's.
func (c *teams) targets(pattern string) (ids []string, ofJobs bool) {
	for prefix, ids := range c.ids {
		if strings.HasPrefix(pattern, prefix) && strings.Contains(pattern, "{id}") {
			return ids, true
		}
	}
	return []string{listedFile}, false
}

func (p probe) allQueries() []string {
	if p.queries == nil {
		return []string{""}
	}
	return p.queries
}

func pathFor(pattern, id, query string) string {
	return strings.NewReplacer("{id}", id, "{executor}", "0").Replace(pattern) + "?" + query
}

func (c *teams) checkOutsider(who, method, pattern string, p probe) {
	ids, ofJobs := c.targets(pattern)
	for _, query := range p.allQueries() {
		for _, id := range ids {
			path, index := pathFor(pattern, id, query), c.state.Index()
			got := c.ask(who, method, path, p.body)
			if strings.Contains(got, marker) {
				c.t.Errorf("%s got a private text from %s: %s", who, path, got)
			}
			if !ofJobs || (p.creates && id == "gone") {
				continue
			}
			assert.Equal(c.t, "the log's index after the request of "+who+" to "+path, c.state.Index(), index)
			if p.creates {
				continue
			}
			unknown := strings.Repeat("z", len(id))
			want := strings.ReplaceAll(c.ask(who, method, pathFor(pattern, unknown, query), p.body), unknown, id)
			assert.Equal(c.t, "the response to "+who+" at "+path, got, want)
		}
	}
}

func (c *teams) checkInsider(who, method, pattern string, p probe) {
	ids, _ := c.targets(pattern)
	for _, query := range p.allQueries() {
		if got := c.ask(who, method, pathFor(pattern, ids[0], query), p.body); !strings.Contains(got, marker) {
			c.t.Errorf("%s got no private text from %s: %s", who, pathFor(pattern, ids[0], query), got)
		}
	}
}

// inTeams runs a test in virtual time.
func inTeams(t *testing.T, test func(t *testing.T, c *teams)) {
	synctest.Test(t, func(t *testing.T) { test(t, newTeams(t)) })
}

func TestEndedPrivateJobsAreShownToMembersAndOwners(t *testing.T) {
	inTeams(t, func(t *testing.T, c *teams) {
		drivers := c.ids["/v1/drivers/"]
		for _, who := range []string{"mia", "olga", "root"} {
			assert.Contains(t, c.ask(who, "GET", "/v1/drivers/"+drivers[2], ""), marker)
			assert.Contains(t, c.ask(who, "GET", "/v1/drivers/"+drivers[3]+"?outcome=true", ""), `"state":"KILLED"`)
			assert.Contains(t, c.ask(who, "GET", "/v1/drivers?since=0", ""), drivers[3])
			assert.Contains(t, c.ask(who, "GET", "/v1/apps/over", ""), marker)
			assert.Contains(t, c.ask(who, "GET", "/v1/cluster/events", ""), `"subject":"gone"`)
		}
		for _, path := range []string{
			"/v1/drivers", "/v1/drivers?since=0", "/v1/apps", "/v1/apps?since=0", "/v1/schedules", "/v1/cluster/events", "/v1/events?since=0",
		} {
			assert.NotContains(t, c.ask("eve", "GET", path, ""), append(drivers, `"id":"live"`, `"id":"over"`, "nightly", "gone")...)
		}
	})
}

func TestAmountsCoverPrivateJobs(t *testing.T) {
	inTeams(t, func(t *testing.T, c *teams) {
		c.allow("mia", "olga")
		retrying := c.must(fsmpb.NumberSubmitDriver,
			&fsmpb.SubmitDriver{IdPrefix: "d-", Queue: "finance", User: "olga", Supervise: true}).DriverId
		c.launchDriver(retrying, running())
		c.node.end(retrying, fsmpb.TaskFailed)
		assert.Contains(t, c.ask("eve", "GET", "/v1/queues", ""), `"retrying":1`)
		for _, path := range []string{"/v1/queues", "/v1/quotas"} {
			assert.Equal(t, path, c.ask("eve", "GET", path, ""), c.ask("root", "GET", path, ""))
		}
		list := get[api.DriverList](t, c.server, "/v1/drivers?limit=1")
		assert.Equal(t, "counts", list.Counts, api.Counts(c.state.Counts()))
		assert.Elements(t, "drivers", names(list), []string{"public"})
		assert.Equal(t, "the cursor after the last visible driver", list.NextCursor, "")
	})
}

func TestAScheduleThatLeavesAPrivateQueueKeepsItsRunsThere(t *testing.T) {
	inTeams(t, func(t *testing.T, c *teams) {
		s, _ := c.state.View().Schedule("nightly")
		assert.NoError(t, c.ResumeSchedule(t.Context(), "nightly", dispatcher.Request{}))
		c.launchDriver(s.Runs[0], &fsm.Status{State: int32(fsmpb.TaskFailed), Message: marker})
		c.setSchedule("nightly", "", "harmless")
		assert.Contains(t, c.ask("mia", "GET", "/v1/schedules/nightly", ""), marker)
		for _, path := range []string{
			"schedules", "schedules/nightly", "schedules/nightly/runs", "schedules/nightly/outcomes", "cluster/events",
		} {
			got := c.ask("eve", "GET", "/v1/"+path, "")
			assert.Contains(t, got, "200 ")
			assert.NotContains(t, got, marker)
		}
		// Its next owner may not see the failed run, but can repeat its time.
		c.must(fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: "nightly", Owner: "eve"})
		const path, failed = "/v1/schedules/nightly/backfill", `{"failed":true,"dryRun":true}`
		assert.Contains(t, c.ask("eve", "POST", path, failed), `"times":["2023-11-14T22:13:20Z"]`)
	})
}

// meanwhile is a node on which something happens just before a diff.
type meanwhile struct {
	*node
	happen func()
}

func (n meanwhile) DiffSchedule(context.Context, string, dispatcher.ScheduleTimes, launch.Submission, string) (*api.ScheduleDiff, error) {
	n.happen()
	return &api.ScheduleDiff{Changes: []api.FieldChange{{Field: "appResource", Old: new(marker)}}}, nil
}

func TestADiffDoesNotShowAPrivateScheduleThatIsCreatedMeanwhile(t *testing.T) {
	inTeams(t, func(t *testing.T, c *teams) {
		c.allow("olga")
		c.server = newServer(t, c.server.cfg, meanwhile{c.node, func() { c.setSchedule("new", "finance", marker) }})
		assert.Contains(t, c.ask("eve", "POST", "/v1/schedules/new/diff", hourlySchedule), "403 ", "has the name 'new'; choose another")
	})
}

func TestTheIDOfAPrivateApplicationIsOnlyKnownToBeTaken(t *testing.T) {
	inTeams(t, func(t *testing.T, c *teams) {
		c.must(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "default", AllowedUsers: []string{"olga"}, Private: true}})
		const same = `{"id":"a","name":"n","driverUrl":"spark://CoarseGrainedScheduler@h:1",` +
			`"properties":{"spark.mesos.dispatcher.app.queue":"default"}}`
		assert.Contains(t, c.ask("olga", "POST", "/v1/apps", same), "201 ", `"queue":"default"`)
		want := c.ask("eve", "POST", "/v1/apps", strings.Replace(same, `"n"`, `"other"`, 1))
		assert.Contains(t, want, "409 ")
		assert.Equal(t, "with the same properties", c.ask("eve", "POST", "/v1/apps", same), want)
		assert.Contains(t, c.ask("olga", "POST", "/v1/apps", same), "200 ")
		c.end("a")
		assert.Equal(t, "once it has ended", c.ask("eve", "POST", "/v1/apps", same), want)
		assert.Contains(t, c.ask("olga", "POST", "/v1/apps", same), "410 ")
	})
}

func TestAnApplicationDoesNotGetTheEventsOfAPrivateOneThatHadItsID(t *testing.T) {
	inTeams(t, func(t *testing.T, c *teams) {
		for i := 0; ; i++ {
			if _, kept := c.state.App("over"); !kept {
				break
			}
			id := fmt.Sprint("filler-", i)
			c.must(fsmpb.NumberHostApp, &fsmpb.HostApp{
				App: &fsmpb.RegisterApp{AppId: id}, Queue: "finance", RegisteredBy: "mia", FailoverTimeoutMs: 1,
			})
			c.end(id)
		}
		c.headers["successor"] = c.app(t, "over", 1)
		got := c.ask("successor", "GET", "/v1/apps/over/events?since=0", "")
		assert.Contains(t, got, `"name":"over"`)
		assert.NotContains(t, got, marker)
	})
}

func TestTheSecretsOfAPrivateJobStillWork(t *testing.T) {
	inTeams(t, func(t *testing.T, c *teams) {
		for _, path := range []string{"", "/executors", "/executors/0/logs", "/events", "/events?since=0"} {
			assert.Contains(t, c.ask("own application", "GET", "/v1/apps/live"+path, ""), marker)
		}
		for _, path := range []string{"/v1/apps", "/v1/apps/over", "/v1/drivers", "/v1/drivers/" + c.running, "/v1/events?since=0"} {
			assert.NotContains(t, c.ask("own application", "GET", path, ""), marker)
		}

		// This driver has no user, and is older than the privacy of its queue.
		id := c.submitAs("", "", marker)
		_, ofDriver, _ := c.launchWithSecrets(id)
		c.must(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "default", AllowedUsers: []string{"mia"}, Private: true}})
		assert.Contains(t, c.ask("trusted network", "POST", "/v1/submissions/kill/"+id, ""), "Cannot find driver")
		d, _ := c.state.Driver(id)
		c.headers["own driver"] = []string{"Authorization", "Bearer " + ofDriver}
		time.AfterFunc(time.Second/2, func() { c.subscribe("new") })
		assert.Contains(t, c.ask("own driver", "POST", "/v1/apps?wait=1m", fmt.Sprintf(
			`{"id":"new","name":"n","driverUrl":"spark://CoarseGrainedScheduler@h:1","properties":{"spark.mesos.driver.frameworkId":%q}}`,
			d.Current().FrameworkID)), "201 ", `"state":"RUNNING"`)
	})
}

func TestAnEventStreamStopsShowingPrivateJobsAtOnce(t *testing.T) {
	inTeams(t, func(t *testing.T, c *teams) {
		c.allow("mia", "olga")
		addr := listenPipe(t, c.server)
		mia, olga := follow(t, addr, "", c.headers["mia"]...), follow(t, addr, "", c.headers["olga"]...)
		nextDriver := func(r *reader) string {
			for {
				if e := r.next(); e.Type == api.EventDriver {
					return e.ID
				}
			}
		}
		before := c.submitAs("olga", "finance", marker)
		assert.Equal(t, "the member's driver", nextDriver(mia), before)
		c.allow("olga")
		after, public := c.submitAs("olga", "finance", marker), c.submitAs("eve", "", "public")
		assert.Elements(t, "the owner's drivers", []string{nextDriver(olga), nextDriver(olga)}, []string{before, after})
		assert.Equal(t, "the former member's driver", nextDriver(mia), public)
	})
}

func TestARevokedTokenIsRejectedInsteadOfFindingNoPrivateJobs(t *testing.T) {
	inTeams(t, func(t *testing.T, c *teams) {
		r := follow(t, listenPipe(t, c.server), "", c.headers["mia"]...)
		c.must(fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: "mia"})
		for _, path := range []string{"/v1/drivers/" + c.running, "/v1/drivers", "/v1/schedules", "/v1/events"} {
			assert.Contains(t, c.ask("mia", "GET", path, ""), "401 ", "has expired or was revoked")
		}
		r.wantEnd()
		assert.Contains(t, c.ask("own application", "GET", "/v1/drivers", ""), "200 ")

		c.must(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "finance"}, ClearPrivate: true})
		assert.Contains(t, c.ask("mia", "GET", "/v1/drivers", ""), "200 ")
	})
}

func TestANodeWithoutAuthenticationHidesPrivateJobs(t *testing.T) {
	inTeams(t, func(t *testing.T, c *teams) {
		c.server = newServer(t, hostConfig(c.host), c.node)
		paths := []string{
			"/v1/drivers", "/v1/drivers/" + c.running, "/v1/drivers/" + c.running + "/logs", "/v1/schedules/nightly",
			"/v1/apps/live", "/v1/apps/live/events", "/v1/events?since=0", "/v1/cluster/events",
		}
		for _, path := range paths {
			for _, who := range []string{"anonymous", "eve", "another application"} {
				assert.NotContains(t, c.ask(who, "GET", path, ""), marker)
			}
		}
		for _, who := range []string{"mia", "olga", "root"} {
			assert.Contains(t, c.ask(who, "GET", "/v1/drivers/"+c.running, ""), marker)
		}
		assert.Contains(t, c.ask("anonymous", "GET", "/v1/drivers/"+c.public, ""), "200 ")
		assert.Contains(t, c.ask("own application", "GET", "/v1/apps/live/events", ""), marker)

		c.must(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "finance"}, ClearPrivate: true})
		for _, path := range paths {
			assert.Contains(t, c.ask("anonymous", "GET", path, ""), marker)
		}
	})
}

func TestHiddenChangesAdvanceAnEventStream(t *testing.T) {
	inTeams(t, func(t *testing.T, c *teams) {
		since := c.Feed().Next() - 1
		c.node.end(c.running, fsmpb.TaskFinished)
		last := get[api.DriverList](t, c.server, "/v1/drivers").Change
		got := c.ask("eve", "GET", fmt.Sprint("/v1/events?since=", since), "")
		for n := since + 1; n <= last; n++ {
			assert.Contains(t, got, fmt.Sprintf(":\nid: %d\n\n", n))
		}
		var e api.Event
		_, data, _ := strings.Cut(got, "data: ")
		assert.NoError(t, json.Unmarshal([]byte(data), &e))
		conforms(t, document(t).Components.Schemas["Event"].Value, []byte(data))
		assert.Equal(t, "the only event", e, api.Event{Type: api.EventCluster, Change: last, At: e.At, Event: "changes hidden"})

		time.AfterFunc(time.Second/2, func() { c.launch("live") })
		got = c.ask("eve", "GET", "/v1/events", "")
		assert.Contains(t, got, fmt.Sprintf("id: %d\n", last+1))
		assert.NotContains(t, got, "data: ")
	})
}

func TestAnApplicationsEventsEndWithTheReadersToken(t *testing.T) {
	inTeams(t, func(t *testing.T, c *teams) {
		r := followPath(t, listenPipe(t, c.server), "/v1/apps/live/events", c.headers["root"]...)
		assert.Contains(t, r.fields("AppEvent")["data"], marker)
		c.must(fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: "root"})
		c.launch("live")
		r.wantEnd()
	})
}

func TestOutputEndsForAReaderWhoLosesTheRight(t *testing.T) {
	open := func(t *testing.T, c *teams, path string) (*http.Response, error) {
		r := assert.Must(http.NewRequest(http.MethodGet, "http://"+listenPipe(t, c.server)+path, nil))
		r.Header.Set(c.headers["mia"][0], c.headers["mia"][1])
		return http.DefaultClient.Do(r)
	}
	t.Run("followed", bubble(func(t *testing.T) {
		c := newTeams(t)
		r := assert.Must(open(t, c, "/v1/drivers/"+c.running+"/logs?follow=true"))
		defer r.Body.Close()
		synctest.Wait()
		c.allow("former")
		c.write(c.running, "stdout", "later")
		text, err := io.ReadAll(r.Body)
		assert.Equal(t, "output", string(text), marker)
		assert.ErrorIs(t, "the end", err, io.ErrUnexpectedEOF)
	}))
	t.Run("between two pages", bubble(func(t *testing.T) {
		c := newTeams(t)
		c.write(c.running, "stdout", strings.Repeat("x", 4*tailPageBytes))
		r := assert.Must(open(t, c, "/v1/drivers/"+c.running+"/logs"))
		defer r.Body.Close()
		synctest.Wait() // the server waits for the reader to take the first page
		c.allow("former")
		n, err := io.Copy(io.Discard, r.Body)
		assert.Equal(t, "at most a page was sent", n <= tailPageBytes, true)
		assert.ErrorIs(t, "the end", err, io.ErrUnexpectedEOF)
	}))
}

func TestPagesAreToldWhoReads(t *testing.T) {
	inTeams(t, func(t *testing.T, c *teams) {
		page := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			reader := query.CallerOf(r.Context())
			fmt.Fprintf(w, "{%s %s}", reader.User, reader.Role)
		})
		for _, guarded := range []http.Handler{c.server.GuardReads(page), c.server.GuardLivePages(page)} {
			assert.Equal(t, "the reader", do(&struct{ http.Handler }{guarded}, "GET", "/", "", c.headers["mia"]...).Body.String(), "{mia submit}")
		}
	})
}

func TestAQueueCannotBeMadePrivateWithoutAuthentication(t *testing.T) {
	expect(t, acceptsQuotas{newNode()}, []expectation{
		{"POST", "/v1/quotas", `{"queue":"default","allowedUsers":["ann"],"private":true}`, 409, "--auth-tokens"},
		{"POST", "/v1/quotas", `{"queue":"default","private":false}`, 200, ""},
	})
}

func TestAStreamEndsWithItsTokenOnANodeThatNeedsNone(t *testing.T) {
	inTeams(t, func(t *testing.T, c *teams) {
		c.allow("mia", "olga")
		c.server = newServer(t, hostConfig(c.host), c.node) // needs no token
		var before, after, public string
		time.AfterFunc(time.Second/4, func() { before = c.submitAs("olga", "finance", marker) })
		done := make(chan struct{})
		time.AfterFunc(time.Second/2, func() {
			defer close(done)
			synctest.Wait()
			c.apply("", fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: "mia"})
			after, public = c.submitAs("olga", "finance", marker), c.submitAs("eve", "", "public")
		})
		got := c.ask("mia", "GET", "/v1/events", "")
		<-done
		assert.Contains(t, got, before)
		assert.NotContains(t, got, after, public)
	})
}
