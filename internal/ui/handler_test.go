package ui

import (
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// Every heading, column and field of Spark's pages (3.5.1), with its content
// for the drivers of full.
func TestPagesShowEveryFieldThatSparkShows(t *testing.T) {
	b := newBackend(t)
	ids := b.full()
	p := b.pages(testConfig())
	index := getOK(t, p, "/")
	assert.Contains(t, index, "<title>Spark Drivers for Mesos cluster</title>", "Mesos Framework ID: <code>"+testFramework)
	for heading, want := range map[string]struct {
		state  fsm.DriverState
		detail string
	}{
		"Queued Drivers":   {fsm.DriverQueued, "in queue default"},
		"Launched Drivers": {fsm.DriverRunning, "on agent-0.example"},
		"Finished Drivers": {fsm.DriverFailed, "Command exited with status 1"},
		"Failing Drivers":  {fsm.DriverRetrying, "Command exited with status 1"},
	} {
		part := between(t, index, heading, "</section>")
		for _, name := range []string{"Driver ID", "Driver Resources", "State"} {
			assert.Contains(t, part, ">"+name+"</a></th>")
		}
		assert.Contains(t, between(t, part, `driver?id=`+ids[want.state]+`"`, "</tr>"), ">1 cpu, 1.4 GiB<", ">"+want.detail+"<")
	}
	assert.Contains(t, between(t, index, `driver?id=`+ids[fsm.DriverFinished]+`"`, "</tr>"), ">ran for 1 s<")

	for state, status := range map[fsm.DriverState]string{
		fsm.DriverRunning: "State: TASK_RUNNING, Source: SOURCE_EXECUTOR, Time: ",
		fsm.DriverKilling: "State: TASK_RUNNING, Source: SOURCE_EXECUTOR, Time: ",
		fsm.DriverFailed: "State: TASK_FAILED, Message: Command exited with status 1, " +
			"Source: SOURCE_EXECUTOR, Reason: REASON_COMMAND_EXECUTOR_FAILED, Time: ",
	} {
		id := ids[state]
		assert.Contains(t, getOK(t, p, "/driver?id="+id), testAgent, status,
			`href="http://history.example:18080/history/`+testFramework+"-"+id+`"`,
			`href="http://mesos.example/#/agents/`+testAgent+"/frameworks/"+testFramework+"/executors/"+id+`/browse"`)
	}

	page := getOK(t, p, "/driver?id="+ids[fsm.DriverRetrying])
	assert.Contains(t, page, "<title>RETRYING retrying – Details for Job "+ids[fsm.DriverRetrying]+"</title>",
		"Driver state information for driver id",
		"Back to Drivers", "Driver state: ", ">RETRYING<")
	for heading, want := range map[string]map[string]string{
		"Driver properties": {"Name": "retrying", "Id": ids[fsm.DriverRetrying], "Cores": "1.0", "Queue": "default",
			"Memory":    "1.4 GiB (heap 1 GiB &#43; overhead 384 MiB)",
			"Submitted": "<time", "Supervise": "true"},
		"Driver command": {"Main class": "org.example.App", "Arguments": "10 &lt;b&gt;&amp;", "Class path entries": "/opt/a.jar /opt/b.jar",
			"Java options": "-Dspark.app.name=retrying", "Library path entries": "/opt/lib"},
		"Driver command environment": {"SPARK_ENV_X": redact.Mask},
		"Scheduler properties":       {"spark.app.name": "retrying", "spark.driver.extraJavaOptions": "-Da=b"},
		"Launched state": {"Mesos Agent ID": testAgent, "Mesos Task ID": ids[fsm.DriverRetrying] + "-retry-2",
			"Launch Time": "<time", "Finish Time": "<time", "Last Task Status": "TASK_FAILED"},
		"Retry state": {"Last failed status": "TASK_FAILED", "Next retry time": "<time", "Retry count": "3"},
	} {
		part := between(t, page, ">"+heading+"</h2>", "</section>")
		for name, value := range want {
			cell := between(t, part, `<th scope="row">`+name+`</th><td>`, "</td>")
			assert.Contains(t, cell, value)
		}
	}
}

func TestTimesHaveAReadableAndAnISOForm(t *testing.T) {
	b := newBackend(t)
	b.full()
	id := b.submit(description("now"))
	b.nowMs += 3 * time.Minute.Milliseconds()
	p := b.pages(testConfig())
	at := time.UnixMilli(b.nowMs).UTC().Add(-3 * time.Minute)
	assert.Contains(t, getOK(t, p, "/driver?id="+id),
		`<time datetime="`+at.Format("2006-01-02T15:04:05.000Z")+`">`+at.Format("2006-01-02 15:04:05")+
			`</time> <span class="age">3 min ago</span>`)
	assert.Contains(t, getOK(t, p, "/"), ">"+at.Format(time.DateTime)+`</time> <span class="age">3 min ago</span>`)
}

func TestEveryDriverShowsItsExactStateAndReason(t *testing.T) {
	b := newBackend(t)
	b.waiting = &api.Placement{Reason: "0 of 3 agents have rack:z"}
	ids := b.full()
	p := b.pages(testConfig())
	for state, id := range ids {
		page := getOK(t, p, "/driver/"+id)
		assert.Contains(t, between(t, page, "Driver state: ", "</section>"), `class="badge `+string(state)+`"`, stateMeanings[state][:20])
	}
	assert.Contains(t, getOK(t, p, "/driver/"+ids[fsm.DriverFailed]), "Command exited with status 1")
	assert.Contains(t, getOK(t, p, "/driver/"+ids[fsm.DriverKilled]), "killed on request of bob", "The driver has not been launched.")
	assert.Contains(t, getOK(t, p, "/driver/"+ids[fsm.DriverQueued]), "0 of 3 agents have rack:z", "It needs 1 cpu, 1.4 GiB on one agent")
}

func TestStderrExplainsAFailure(t *testing.T) {
	b := newBackend(t)
	id := b.full()[fsm.DriverFailed]
	b.apply(fsmpb.NumberRecordFailure, &fsmpb.RecordFailure{TaskId: id,
		Failure: &fsm.Failure{Reason: "java.lang.Error: <b>", Stderr: "java.lang.Error: <b>\n\tat Main"}})
	p := b.pages(testConfig())
	page := getOK(t, p, "/driver/"+id)
	assert.Contains(t, page, "Command exited with status 1: java.lang.Error: &lt;b&gt;", "java.lang.Error: &lt;b&gt;\n\tat Main</pre>")
	assert.Contains(t, getOK(t, p, "/drivers?state=FAILED"), "java.lang.Error: &lt;b&gt;")
}

func TestEveryAttemptHasItsOwnLinks(t *testing.T) {
	b := newBackend(t)
	id := b.full()[fsm.DriverRetrying]
	page := getOK(t, b.pages(testConfig()), "/driver?id="+id)
	for _, task := range []string{id, id + "-retry-1", id + "-retry-2"} {
		assert.Contains(t, page, "/frameworks/"+testFramework+"/executors/"+task+"/browse", "/history/"+testFramework+"-"+task+`"`)
	}
}

func TestADriverThatRanLinksToItsOutput(t *testing.T) {
	b := newBackend(t)
	ids := b.full()
	link := func(root string, state fsm.DriverState) string {
		return `<a href="` + root + `text/v1/drivers/` + ids[state] + `/logs?stream=stderr&amp;tail=10000">`
	}
	p := b.pages(testConfig())
	assert.Contains(t, getOK(t, p, "/driver?id="+ids[fsm.DriverFailed]), link("./", fsm.DriverFailed))
	assert.Contains(t, getOK(t, p, "/driver/"+ids[fsm.DriverRunning]), link("../", fsm.DriverRunning))
	assert.Contains(t, getOK(t, p, "/driver?id="+ids[fsm.DriverRetrying]),
		`<a href="./text/v1/drivers/`+ids[fsm.DriverRetrying]+`/logs?attempt=2&amp;stream=stderr">`)
	assert.NotContains(t, getOK(t, p, "/driver?id="+ids[fsm.DriverQueued]), "/logs")
}

func TestLastFailedStatusIsThatOfTheAttemptThatFailed(t *testing.T) {
	b := newBackend(t)
	id := b.full()[fsm.DriverRetrying]
	b.report(b.launch(id), fsmpb.TaskRunning, "", -1)
	page := getOK(t, b.pages(testConfig()), "/driver?id="+id)
	assert.Contains(t, between(t, page, "Last failed status", "</tr>"), "TASK_FAILED", id+"-retry-2")
	assert.Contains(t, between(t, page, "Last Task Status", "</tr>"), "TASK_RUNNING", id+"-retry-3")
}

// After a reset, the dispatcher has a new framework id, but older attempts keep
// their sandboxes under the old one.
func TestSandboxLinksSurviveAFrameworkReset(t *testing.T) {
	b := newBackend(t)
	id := b.submit(description("old"))
	b.launch(id)
	b.apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkRemove, FrameworkId: testFramework})
	b.apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkReset})
	b.apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "new-0001"})
	assert.Contains(t, getOK(t, b.pages(testConfig()), "/driver?id="+id), "/frameworks/"+testFramework+"/executors/"+id+"/browse")
}

func TestLinksToUnconfiguredServersAreOmitted(t *testing.T) {
	b := newBackend(t)
	id := b.full()[fsm.DriverRunning]
	cfg := testConfig()
	cfg.HistoryServerURL, cfg.ProxyBaseURL = "", ""
	p := b.pages(cfg)
	for _, path := range []string{"/", "/driver?id=" + id} {
		assert.NotContains(t, getOK(t, p, path), "/browse", "/history/")
	}
}

func TestSecretsAreHidden(t *testing.T) {
	b := newBackend(t)
	d := description("secrets")
	d.Args = []string{"--db-password", "s3cr3t-a", "--token=s3cr3t-b", "api.secret=s3cr3t-c", "jdbc://u:s3cr3t-d@host/db", "plain"}
	d.AppResource = "s3a://id:s3cr3t-e@bucket/app.jar"
	d.Environment = append(d.Environment, launch.KV{Key: "SPARK_TOKEN", Value: "s3cr3t-f"})
	d.Properties = append(d.Properties,
		launch.KV{Key: "spark.hadoop.fs.s3a.access.key", Value: "s3cr3t-g"},
		launch.KV{Key: "spark.mine", Value: "password=s3cr3t-h"},
		launch.KV{Key: "spark.driver.defaultJavaOptions", Value: "-Dmy.password=s3cr3t-i -Dmine=yours"})
	d.Command = "curl -H 'Token: s3cr3t-j' http://x"
	id := b.submit(d)
	page := getOK(t, b.pages(testConfig()), "/driver?id="+id)
	assert.NotContains(t, page, "s3cr3t", "hunter2")
	assert.Contains(t, page, "*********(redacted)", "plain", "-Dmine=yours", "spark.ssl.keyPassword", "--token=*")

	b.secret = regexp.MustCompile("(?i)app[.]name")
	page = getOK(t, b.pages(testConfig()), "/driver?id="+id)
	assert.Contains(t, page, "-Dspark.app.name=*********(redacted)")
	assert.NotContains(t, page, "s3cr3t", "hunter2")
}

func TestUntrustedTextIsEscaped(t *testing.T) {
	const attack = `"><script>alert(1)</script><img src=x onerror=alert(2)>'`
	b := newBackend(t)
	d := description(attack)
	d.MainClass, d.AppResource, d.Queue, d.Constraints = attack, attack, attack, attack
	d.Args = []string{attack, "javascript:alert(3)"}
	d.Environment = []launch.KV{{Key: attack, Value: attack}}
	d.Properties = []launch.KV{{Key: attack, Value: attack}}
	id := b.submit(d)
	b.report(b.launch(id), fsmpb.TaskFailed, attack, 0)
	spec, err := dispatcher.EncodeSpec(d)
	if err != nil {
		t.Fatal(err)
	}
	odd := b.submitRaw(&fsmpb.SubmitDriver{DriverId: `x"><script>alert(4)&#?`, Name: attack, User: attack, Spec: spec})
	b.members.Leader = attack
	b.members.Nodes[0].ID, b.members.Nodes[0].WebUI, b.members.Nodes[0].Problem = attack, "javascript:alert(5)", attack
	p := b.pages(testConfig())
	for _, target := range []string{"/", "/drivers", "/cluster", "/driver?id=" + id, "/driver?id=" + url.QueryEscape(odd),
		"/driver/" + url.PathEscape(odd), "/driver?id=" + url.QueryEscape(attack), "/drivers?q=" + url.QueryEscape(attack),
		"/drivers?state=" + url.QueryEscape(attack), "/?consistency=" + url.QueryEscape(attack), "/nowhere/" + url.PathEscape(attack)} {
		_, page := get(t, p, target)
		assert.NotContains(t, page, "<script>", "<img src=x", `href="javascript:`, "ZgotmplZ")
	}
	// The list links to the page of the unusual id.
	link := regexp.MustCompile(`href="\./(driver\?id=x[^"]*)"`).FindStringSubmatch(getOK(t, p, "/drivers"))
	if link == nil {
		t.Fatal("no link to the unusual id")
	}
	assert.Contains(t, getOK(t, p, "/"+link[1]), "x&#34;&gt;&lt;script&gt;alert(4)&amp;#?")
}

func TestPagesSetHeadersAndRefuseBadRequests(t *testing.T) {
	b := newBackend(t)
	b.full()
	p := b.pages(testConfig())
	for target, want := range map[string]struct {
		code int
		text string
	}{
		"/":                                      {200, ""},
		"/?utm=1":                                {200, ""},
		"/driver":                                {400, "Missing id parameter"},
		"/driver/":                               {400, "Missing id parameter"},
		"/driver?id=":                            {400, "Missing id parameter"},
		"/driver?id=nobody":                      {404, "Cannot find driver nobody"},
		"/driver/nobody":                         {404, "Cannot find driver nobody"},
		"/driver/a/b":                            {404, "There is no page /driver/a/b"},
		"/nosuch":                                {404, "There is no page /nosuch"},
		"/static/":                               {404, ""},
		"/static/..%2fui.go":                     {404, ""},
		"/?consistency=x":                        {400, "consistency must be"},
		"/drivers?state=ASLEEP":                  {400, "unknown state &#39;ASLEEP&#39;"},
		"/drivers?before=x":                      {400, "must be a number"},
		"/drivers?after=-1":                      {400, "must be a number"},
		"/drivers?q=" + strings.Repeat("x", 201): {400, "too long"},
		"/" + strings.Repeat("x/", 5000):         {404, "There is no page"},
	} {
		for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodDelete, http.MethodOptions} {
			w := httptest.NewRecorder()
			p.ServeHTTP(w, httptest.NewRequest(method, target, nil))
			code, body := want.code, w.Body.String()
			switch method {
			case http.MethodGet:
				if !strings.Contains(body, want.text) {
					t.Errorf("%s: no %q in\n%s", target, want.text, body)
				}
			case http.MethodHead:
				if body != "" && want.text != "" {
					t.Errorf("HEAD %s has a body", target)
				}
			default:
				code = http.StatusMethodNotAllowed
				if w.Header().Get("Allow") != "GET, HEAD" {
					t.Errorf("%s %s: got Allow %q, want GET, HEAD", method, target, w.Header().Get("Allow"))
				}
			}
			if w.Code != code {
				t.Errorf("%s %.40s: got %d, want %d", method, target, w.Code, code)
			}
			for _, name := range []string{"Content-Security-Policy", "X-Content-Type-Options", "X-Frame-Options", "Referrer-Policy"} {
				if w.Header().Get(name) == "" {
					t.Errorf("%s %.40s: no header %s", method, target, name)
				}
			}
		}
	}
}

func TestPagesSayHowCurrentTheyAre(t *testing.T) {
	b := newBackend(t)
	b.full()
	cfg := testConfig()
	cfg.NodeID = "n2"
	p := b.pages(cfg)
	page := getOK(t, p, "/")
	assert.Contains(t, page, "from node <b>n2</b> (follower of <b>n1</b>)", "The latest changes may be missing.", "consistency=linearizable")
	if b.linearized.Load() != 0 {
		t.Error("a page asked the leader unnecessarily")
	}
	assert.Contains(t, getOK(t, p, "/?consistency=linearizable"), "It includes everything that was acknowledged before.")

	b.fresh = errors.New("no leader")
	code, page := get(t, p, "/driver?id=x&consistency=linearizable")
	if code != http.StatusServiceUnavailable {
		t.Errorf("got status %d, want 503", code)
	}
	assert.Contains(t, page, "needs the leader", `href="./driver?id=x"`)
	assert.Contains(t, getOK(t, p, "/"), "Queued Drivers")
}

func TestAlertsSayWhatIsWrongAndWhatToDo(t *testing.T) {
	for name, tc := range map[string]struct {
		prepare func(*backend)
		want    []string
	}{
		"no leader": {func(b *backend) { b.members.Leader = "" }, []string{"No leader is known", "no leader known", "Mesos not connected"}},
		"a node away": {func(b *backend) { b.members.Nodes[2].Healthy, b.members.Nodes[2].Problem = false, "connection refused" },
			[]string{"1 of 3 nodes unreachable"}},
		"disconnected": {func(b *backend) {
			b.apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkDisconnect, FrameworkId: testFramework})
			b.status = dispatcher.LeaderStatus{Leading: true, Err: errors.New("dial tcp: refused")}
		}, []string{"Not connected to Mesos", "dial tcp: refused"}},
		"not connected since a reset": {func(b *backend) {
			for _, e := range []*fsmpb.FrameworkEvent{{Event: fsm.FrameworkRemove}, {Event: fsm.FrameworkReset}, {Event: fsm.FrameworkSubscribe, FrameworkId: "next"}, {Event: fsm.FrameworkDisconnect}} {
				b.apply(fsmpb.NumberFrameworkEvent, e)
			}
		}, []string{"Not connected to Mesos: running drivers continue"}},
		"never connected": {func(b *backend) {
			b.apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkDisconnect})
			b.members.Framework.RefusesDrivers = true
		}, []string{"submissions are refused until then"}},
		"queue full": {func(b *backend) { b.members.QueueFull = "7 drivers wait" }, []string{"No more drivers are accepted: 7 drivers wait."}},
		"removed": {func(b *backend) {
			b.apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkRemove, FrameworkId: testFramework})
		}, []string{"is REMOVED", "<code>ha-dispatcher cluster reset-framework</code>"}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBackend(t)
			tc.prepare(b)
			page := getOK(t, b.pages(testConfig()), "/")
			assert.Contains(t, page, `<div class="alert`)
			assert.Contains(t, page, tc.want...)
		})
	}
	assert.NotContains(t, getOK(t, newBackend(t).pages(testConfig()), "/"), `<div class="alert`)
}

func TestTheClusterPageShowsNodesAndTheFramework(t *testing.T) {
	b := newBackend(t)
	b.members.Nodes[2].Healthy, b.members.Nodes[2].Problem = false, "connection refused"
	b.members.Nodes[2].Voter = false
	b.members.Certificates = []api.Certificate{{Node: b.members.Nodes[1].ID, File: "node.pem"}, {Node: b.members.Nodes[1].ID, File: "ca.pem", Warning: "ca.pem on h2 expires on Monday"}}
	page := getOK(t, b.pages(testConfig()), "/cluster")
	assert.Contains(t, page, "this node", ">leader<", ">follower<", ">non-voter<", ">unreachable<", "connection refused", "10.0.0.3:7079",
		"ca.pem on h2 expires on Monday",
		"2 of 2 voting nodes", testFramework, "http://10.0.0.9:5050", "4,321", `href="http://10.0.0.2:8081"`, "SUBSCRIBED")
}

func TestTheClusterPageListsTheEventsOfTheLastHour(t *testing.T) {
	b := newBackend(t)
	b.apply(fsmpb.NumberRecordEvent,
		&fsmpb.RecordEvent{Event: &fsm.ClusterEvent{What: fsmpb.JournalLeaderElected, Node: "n2", Message: "term 8, after <n1>"}})
	b.apply(fsmpb.NumberCreateToken,
		&fsmpb.CreateToken{Token: &fsm.Token{Name: "nightly", Role: string(fsm.RoleRead), Hash: make([]byte, 32), Creator: "ann"}})
	p := b.pages(testConfig())
	page := getOK(t, p, "/cluster")
	assert.Contains(t, page, "Last hour", "leader elected: n2, term 8, after &lt;n1&gt;", " ago</span>", "token created by ann")
	assert.NotContains(t, page, "nightly", "No events in the last hour")
	b.nowMs += time.Hour.Milliseconds()
	assert.Contains(t, getOK(t, p, "/cluster"), "No events in the last hour", "leader elected: n2")
}

func TestEmptyClusterTellsHowToSubmit(t *testing.T) {
	p := newBackend(t).pages(testConfig())
	for _, target := range []string{"/", "/drivers"} {
		assert.Contains(t, getOK(t, p, target), "spark-submit --master spark://10.0.0.1:7077 --deploy-mode cluster",
			"ha-dispatcher submit --server http://10.0.0.1:7077 --command 'echo hello")
	}
	secured := testConfig()
	secured.RESTURL = "https://h1:7077"
	assert.Contains(t, getOK(t, newBackend(t).pages(secured), "/"), "--server https://h1:7077 --ca ca.pem --token-file tokens --command",
		"no port for spark-submit")
	secured.SparkURL = "http://h1:6066"
	assert.Contains(t, getOK(t, newBackend(t).pages(secured), "/"), "spark-submit --master spark://h1:6066 --deploy-mode cluster")
	b := newBackend(t)
	b.full()
	assert.NotContains(t, getOK(t, b.pages(testConfig()), "/"), "spark-submit")
}

func TestDamagedSpecificationIsShownAsSuch(t *testing.T) {
	b := newBackend(t)
	id := b.submitRaw(&fsmpb.SubmitDriver{IdPrefix: testPrefix, Name: "broken", Spec: []byte("damaged")})
	assert.Contains(t, getOK(t, b.pages(testConfig()), "/driver?id="+id), "broken", "specification cannot be decoded", "Driver properties")
}

func TestLinksWorkUnderAnyPath(t *testing.T) {
	b := newBackend(t)
	id := b.full()[fsm.DriverRunning]
	p := b.pages(testConfig())
	for target, root := range map[string]string{"/": "./", "/driver?id=" + id: "./", "/driver/" + id: "../", "/driver/": "../", "/a/b/c": "../../"} {
		_, page := get(t, p, target)
		assert.Contains(t, page, `href="`+root+`cluster"`, `href="`+root+`static/style.css?v=`)
		assert.NotContains(t, page, `href="/`, `src="/`, `action="/`)
	}
}

func TestStaticFilesAreCachedUntilTheyChange(t *testing.T) {
	server := httptest.NewServer(newBackend(t).pages(testConfig()))
	defer server.Close()
	defer server.Client().CloseIdleConnections()
	for name := range staticAssets {
		r, err := server.Client().Get(server.URL + "/" + staticURL(name))
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(r.Body)
		r.Body.Close()
		if r.StatusCode != http.StatusOK || len(body) == 0 || !strings.Contains(r.Header.Get("Cache-Control"), "immutable") {
			t.Errorf("%s: got %d, %d bytes, %v, want 200 and an immutable body", name, r.StatusCode, len(body), r.Header)
		}
		q, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+"/static/"+name, nil)
		q.Header.Set("If-None-Match", r.Header.Get("Etag"))
		r, err = server.Client().Do(q)
		if err != nil {
			t.Fatal(err)
		}
		r.Body.Close()
		if r.StatusCode != http.StatusNotModified {
			t.Errorf("%s: %d for the same content", name, r.StatusCode)
		}
	}
}

func TestLinksThatCannotBeFollowedAreRefused(t *testing.T) {
	for value, allowed := range map[string]bool{
		"http://history:18080": true, "https://x/y": true, "/mesos": true, "": true,
		"history:18080": false, "javascript:alert(1)": false, "ftp://x": false, "http://": false, "mesos": false, "//x": false, ":": false,
	} {
		for _, cfg := range []Config{{HistoryServerURL: value}, {ProxyBaseURL: value}} {
			if _, err := New(cfg, newBackend(t)); (err == nil) != allowed {
				t.Errorf("%q: got %v, want success: %t", value, err, allowed)
			}
		}
	}
}

// The parts of the timeline have the proportions of the times.
func TestAttemptsAreATimeline(t *testing.T) {
	b := newBackend(t)
	d := description("twice")
	d.Supervise = true
	id := b.submit(d)
	task := b.launch(id) // each command takes a second
	b.report(task, fsmpb.TaskRunning, "", -1)
	b.report(task, fsmpb.TaskFailed, "Command exited with status 1", 0)
	b.nowMs += 6000
	b.report(b.launch(id), fsmpb.TaskRunning, "", -1)
	page := getOK(t, b.pages(testConfig()), "/driver?id="+id)
	assert.Contains(t, between(t, page, "Attempt 1</b>", "</li>"), "ran for 1 s", "Command exited with status 1",
		`<rect class="staged" x="0" width="100" height="8"/><rect class="FAILED" x="100" width="100" height="8"/>`)
	assert.Contains(t, between(t, page, "Attempt 2</b>", "</li>"), "running for 0 s",
		`<rect class="staged" x="900" width="100" height="8"/><rect class="RUNNING" x="996" width="4" height="8"/>`)
}

func TestDriversCanBeKilledAndSubmittedAgain(t *testing.T) {
	b := newBackend(t)
	ids := b.full()
	cfg := testConfig()
	running, failed := "/driver?id="+ids[fsm.DriverRunning], "/driver?id="+ids[fsm.DriverFailed]
	assert.NotContains(t, getOK(t, b.pages(cfg), running), "<button type")
	cfg.Actions = true
	p := b.pages(cfg)
	assert.Contains(t, getOK(t, p, running), `data-post="./v1/submissions/kill/`+ids[fsm.DriverRunning]+`"`, ">Kill</button>",
		"<code>ha-dispatcher kill "+ids[fsm.DriverRunning])
	assert.Contains(t, getOK(t, p, failed), `data-post="./v1/drivers/`+ids[fsm.DriverFailed]+`/resubmit"`, ">Submit again</button>",
		"<code>ha-dispatcher resubmit "+ids[fsm.DriverFailed])
	assert.NotContains(t, getOK(t, p, "/driver?id="+ids[fsm.DriverKilling]), "<button type")
}

// An open page of 100 drivers fetches itself again every second while something happens.
func TestPagesAreCompressed(t *testing.T) {
	b := newBackend(t)
	b.many(listed)
	r, w := httptest.NewRequest(http.MethodGet, "/drivers", nil), httptest.NewRecorder()
	r.Header.Set("Accept-Encoding", "gzip, br")
	b.pages(testConfig()).ServeHTTP(w, r)
	size := w.Body.Len()
	content, err := gzip.NewReader(w.Body)
	if err != nil {
		t.Fatal(err)
	}
	page, err := io.ReadAll(content)
	if err != nil || len(page) < 10*size {
		t.Errorf("got %d bytes for %d, %v, want compression to a tenth", size, len(page), err)
	}
}
