package e2e_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle"
)

const (
	everyone   audience = iota
	readers             // need no login, unless the node has --auth-reads
	loggedIn            // any role
	submitters          // the role submit
	operators           // the role operate
)

// What a response can reveal. Tasks print these markers, or are submitted with them.
const (
	outputMarker  = "ROW-OF-A-TABLE" // ordinary output
	failureMarker = "CAUSE-OF-DEATH" // in the lines that explain a failure
	secretMarker  = "xyzzy-4711"     // a password in a submission, which tasks also print
)

// exposure says who may use a route, and the widest audience that may see each marker there.
type exposure struct {
	to    audience
	shows map[string]audience
}

var (
	public      = exposure{to: everyone}
	metadata    = exposure{to: readers}
	diagnosis   = exposure{readers, map[string]audience{failureMarker: readers}}
	rawOutput   = exposure{loggedIn, map[string]audience{outputMarker: loggedIn, failureMarker: loggedIn, secretMarker: loggedIn}}
	forSubmit   = exposure{submitters, map[string]audience{failureMarker: submitters}}
	forOperate  = exposure{operators, map[string]audience{failureMarker: operators}}
	wholeState  = exposure{operators, map[string]audience{failureMarker: operators, secretMarker: operators}}
	endOfStderr = exposure{readers, map[string]audience{failureMarker: readers, outputMarker: loggedIn}}
)

// exposures has every HTTP route of a node and of the shuffle service, as "PORT METHOD PATH". GET includes HEAD.
var exposures = map[string]exposure{
	"rest POST /v1/submissions/create":                    forSubmit,
	"rest POST /v1/submissions/kill/{id}":                 forSubmit,
	"rest GET /v1/submissions/status/{id}":                diagnosis,
	"rest GET /v1/drivers":                                diagnosis,
	"rest POST /v1/runs":                                  forSubmit,
	"rest POST /v1/replacements":                          forSubmit,
	"rest POST /v1/drivers/dry-run":                       forSubmit,
	"rest GET /v1/drivers/{id}":                           diagnosis,
	"rest GET /v1/address":                                metadata,
	"rest POST /v1/drivers/{id}/give-up":                  forSubmit,
	"rest POST /v1/drivers/{id}/resubmit":                 forSubmit,
	"rest GET /v1/drivers/{id}/logs":                      rawOutput,
	"rest GET /v1/events":                                 diagnosis,
	"rest GET /v1/agents":                                 metadata,
	"rest GET /v1/usage":                                  metadata,
	"rest GET /v1/queues":                                 metadata,
	"rest GET /v1/files":                                  {to: loggedIn},
	"rest GET /v1/files/{id}":                             {to: loggedIn},
	"rest GET /v1/files/{id}/fetch":                       public, // nothing without a launch's token
	"rest PUT /v1/files/{id}":                             forSubmit,
	"rest POST /v1/files/prune":                           forSubmit,
	"rest POST /v1/files/check":                           forSubmit,
	"rest GET /v1/quotas":                                 metadata,
	"rest POST /v1/quotas":                                forOperate,
	"rest GET /v1/schedules":                              diagnosis,
	"rest GET /v1/schedules/{id}":                         diagnosis,
	"rest PUT /v1/schedules/{id}":                         forSubmit,
	"rest DELETE /v1/schedules/{id}":                      forSubmit,
	"rest GET /v1/schedules/{id}/definition":              metadata,
	"rest GET /v1/schedules/{id}/runs":                    diagnosis,
	"rest GET /v1/schedules/{id}/times":                   diagnosis,
	"rest GET /v1/schedules/{id}/outcomes":                diagnosis,
	"rest POST /v1/schedules/{id}/diff":                   forSubmit,
	"rest POST /v1/schedules/{id}/update":                 forSubmit,
	"rest POST /v1/schedules/{id}/give":                   forOperate,
	"rest POST /v1/schedules/{id}/pause":                  forSubmit,
	"rest POST /v1/schedules/{id}/resume":                 forSubmit,
	"rest POST /v1/schedules/{id}/run":                    forSubmit,
	"rest POST /v1/schedules/{id}/backfill":               forSubmit,
	"rest POST /v1/schedules/{id}/cancel-backfill":        forSubmit,
	"rest GET /v1/cluster":                                metadata,
	"rest GET /v1/cluster/events":                         diagnosis,
	"rest POST /v1/cluster/join":                          forOperate,
	"rest POST /v1/cluster/remove":                        forOperate,
	"rest POST /v1/cluster/verify":                        forOperate,
	"rest POST /v1/cluster/lift-refusal":                  forOperate,
	"rest POST /v1/cluster/transfer":                      forOperate,
	"rest POST /v1/cluster/retire":                        forOperate,
	"rest POST /v1/agents/pause":                          forOperate,
	"rest POST /v1/agents/resume":                         forOperate,
	"rest POST /v1/cluster/pause":                         forOperate,
	"rest GET /v1/cluster/resume":                         forOperate,
	"rest POST /v1/cluster/resume":                        forOperate,
	"rest POST /v1/cluster/reinstate":                     forOperate,
	"rest POST /v1/cluster/reset-framework":               forOperate,
	"rest POST /v1/cluster/restore":                       forOperate,
	"rest GET /v1/cluster/snapshot":                       wholeState,
	"rest GET /v1/admin/import/record":                    forOperate,
	"rest POST /v1/admin/import":                          forOperate,
	"rest GET /v1/tokens":                                 forOperate,
	"rest POST /v1/tokens":                                forOperate,
	"rest DELETE /v1/tokens/{id}":                         forOperate,
	"rest GET /v1/webhooks":                               forOperate,
	"rest PUT /v1/webhooks/{id}":                          forOperate,
	"rest DELETE /v1/webhooks/{id}":                       forOperate,
	"rest POST /v1/webhooks/{id}/test":                    forOperate,
	"rest GET /v1/openapi.json":                           public,
	"rest GET /spark/ha-dispatcher-spark.jar":             public,
	"rest GET /v1/apps":                                   metadata,
	"rest POST /v1/apps":                                  forSubmit,
	"rest GET /v1/apps/{id}":                              metadata,
	"rest DELETE /v1/apps/{id}":                           forSubmit,
	"rest GET /v1/apps/{id}/executors":                    metadata,
	"rest GET /v1/apps/{id}/executors/{executor}/logs":    rawOutput,
	"rest GET /v1/apps/{id}/executors/{executor}/failure": endOfStderr,
	"rest GET /v1/apps/{id}/events":                       forOperate,
	"rest PUT /v1/apps/{id}/totals":                       forOperate,
	"rest POST /v1/apps/{id}/kill":                        forOperate,
	"rest POST /v1/apps/{id}/exclude":                     forOperate,
	"rest POST /v1/apps/{id}/admit":                       forOperate,
	"rest POST /v1/apps/{id}/force-stop":                  forOperate,
	"rest POST /v1/apps/{id}/tasks":                       forOperate,
	"rest POST /v1/apps/{id}/tasks/answer":                forOperate,
	"rest POST /v1/apps/{id}/heartbeat":                   forOperate,

	"web GET /healthz":                                     public,
	"web GET /readyz":                                      public,
	"web GET /metrics":                                     metadata,
	"web GET /login":                                       {loggedIn, map[string]audience{failureMarker: loggedIn}},
	"web GET /v1/drivers/{id}/logs":                        rawOutput,
	"web GET /v1/apps/{id}/executors/{executor}/logs":      rawOutput,
	"web GET /text/v1/drivers/{id}/logs":                   rawOutput,
	"web GET /text/v1/apps/{id}/executors/{executor}/logs": rawOutput,
	"web POST /v1/submissions/kill/{id}":                   forSubmit,
	"web POST /v1/drivers/{id}/give-up":                    forSubmit,
	"web POST /v1/drivers/{id}/resubmit":                   forSubmit,
	"web POST /v1/schedules/{id}/{verb}":                   forSubmit,
	"web DELETE /v1/apps/{id}":                             forSubmit,
	"web POST /v1/quotas":                                  forOperate,
	"web GET /":                                            diagnosis,
	"web GET /drivers":                                     diagnosis,
	"web GET /driver":                                      diagnosis,
	"web GET /driver/":                                     diagnosis,
	"web GET /driver/{id}":                                 diagnosis,
	"web GET /timeline":                                    diagnosis,
	"web GET /schedules":                                   diagnosis,
	"web GET /schedule":                                    diagnosis,
	"web GET /apps":                                        metadata,
	"web GET /app":                                         metadata,
	"web GET /usage":                                       metadata,
	"web GET /v1/usage":                                    metadata,
	"web GET /queues":                                      metadata,
	"web GET /agents":                                      metadata,
	"web GET /cluster":                                     diagnosis,
	"web GET /live":                                        metadata,
	"web GET /static/{file}":                               metadata,

	"pprof GET /debug/pprof/":        metadata,
	"pprof GET /debug/pprof/profile": metadata,
	"pprof GET /debug/pprof/trace":   metadata,

	"shuffle GET /healthz": public,
	"shuffle GET /metrics": public,
}

// A route that is not in the table would be tested by nothing.
func TestTheTableOfExposuresHasEveryRoute(t *testing.T) {
	const root = "../../../"
	served := map[string]bool{}
	var document struct{ Paths map[string]map[string]any } // a test in package rest compares it with the routes
	if err := json.Unmarshal(assert.Must(os.ReadFile(root+"internal/rest/openapi.json")), &document); err != nil {
		t.Fatal(err)
	}
	for path, item := range document.Paths {
		for _, method := range []string{"get", "post", "put", "patch", "delete"} {
			if item[method] != nil {
				served["rest "+strings.ToUpper(method)+" "+path] = true
			}
		}
	}
	// A ServeMux cannot list its patterns, so they are taken from the source.
	registration := regexp.MustCompile(`\b(?:\w*[mM]ux\.Handle|handleGuarded)\((?:"(?:([A-Z]+) )?([^"]+)"|pattern),|[mM]ux\.Handle\(`)
	for dir, port := range map[string]string{"internal/node": "web", "internal/ui": "web", "shuffle": "shuffle"} {
		for _, file := range assert.Must(filepath.Glob(root + dir + "/*.go")) {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			source := strings.ReplaceAll(string(assert.Must(os.ReadFile(file))), ".HandleFunc(", ".Handle(")
			for _, m := range registration.FindAllStringSubmatch(source, -1) {
				if strings.HasPrefix(m[2], "/debug/pprof/") { // the node's other port
					served["pprof "+m[1]+" "+m[2]] = true
				} else if m[2] != "" {
					served[port+" "+cmp.Or(m[1], "GET")+" "+strings.TrimSuffix(m[2], "{$}")] = true
				} else if strings.HasSuffix(m[0], "(") {
					t.Errorf("%s registers a route whose pattern is not a literal", file)
				}
			}
		}
	}
	for route := range served {
		if _, listed := exposures[route]; !listed {
			t.Errorf("add %q to exposures, with what it reveals to whom", route)
		}
	}
	for route := range exposures {
		if !served[route] {
			t.Errorf("%q is in exposures, but is not served", route)
		}
	}
}

func TestRoutesRevealOnlyWhatTheTableSays(t *testing.T) {
	t.Parallel()
	for name, anonymous := range map[string]audience{"anonymous reads": readers, "auth-reads": everyone} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			args := append(withTokens(t), "--pprof=127.0.0.1:0", fmt.Sprint("--auth-reads=", anonymous == everyone))
			s := plantMarkers(t, start(t, devcluster.Options{Nodes: 1, NodeArgs: args, AwaitMigration: true}))
			s.tokens[anonymous] = ""
			s.checkSearches(t)
			// Changes come last, because they destroy what the reads look for.
			for _, method := range []string{"GET", "PUT", "PATCH", "POST", "DELETE"} {
				for _, route := range slices.Sorted(maps.Keys(exposures)) {
					if strings.Fields(route)[1] == method {
						s.check(t, route)
					}
				}
			}
			leastReader := map[audience]audience{readers: readers, everyone: loggedIn}[anonymous]
			for _, want := range []struct {
				who           audience
				route, marker string
			}{
				{loggedIn, "rest GET /v1/drivers/{id}/logs", outputMarker},
				{loggedIn, "web GET /v1/drivers/{id}/logs", secretMarker},
				{loggedIn, "rest GET /v1/apps/{id}/executors/{executor}/failure", outputMarker},
				{leastReader, "rest GET /v1/apps/{id}/executors/{executor}/failure", failureMarker},
				{leastReader, "web GET /driver", failureMarker},
			} {
				if _, seen := s.seen.Load(fmt.Sprint(want.who, want.route, want.marker)); !seen {
					t.Errorf("%s did not show %s to audience %d", want.route, want.marker, want.who)
				}
			}
		})
	}
}

func plantMarkers(t *testing.T, c *cluster) *scene {
	t.Helper()
	node := c.Info().Nodes[0]
	var ready struct{ Pprof string }
	assert.NoError(t, json.Unmarshal(assert.Must(os.ReadFile(c.ReadyFile(node.ID))), &ready))
	s := &scene{
		ports: map[string]string{
			"rest": c.rest(0), "web": node.WebUI, "pprof": strings.TrimSuffix(ready.Pprof, "/debug/pprof"), "shuffle": shuffleURL(t),
		},
		tokens: map[audience]string{}, http: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}},
	}
	await := func(path, want string) {
		t.Helper()
		eventually(t, want+" at "+path, func() string {
			if _, body, err := s.ask(t.Context(), "GET", c.rest(0)+path, annsToken); !strings.Contains(body, want) {
				return fmt.Sprint("got ", body, err)
			}
			return ""
		})
	}
	await("/v1/cluster", `"SUBSCRIBED"`) // c.ready has no token
	for who, role := range map[audience]string{loggedIn: "read", submitters: "submit", operators: "operate"} {
		s.tokens[who] = regexp.MustCompile(api.TokenPrefix + `\S+`).FindString(c.asAnn(t, "ha-dispatcher token create "+role+" --user ann --role "+role))
	}
	// The script is the program of drivers and of executors. Executor 0 fails.
	home := filepath.Join(c.dir, "spark")
	program := filepath.Join(home, "bin", "spark-class")
	script := fmt.Sprintf(`#!/bin/sh
echo %[1]s %[3]s; echo %[1]s %[3]s >&2
case "$*" in
finish*) ;;
fail*|*"--executor-id 0 "*) echo 'Exception in thread "main" java.lang.Error: %[2]s %[3]s' >&2; exit 1 ;;
*) exec sleep 100000 ;;
esac
`, outputMarker, failureMarker, secretMarker)
	if err := errors.Join(os.MkdirAll(filepath.Dir(program), 0o755), os.WriteFile(program, []byte(script), 0o755)); err != nil {
		t.Fatal(err)
	}
	// Only the variable tells that the argument is a secret, and the driver is named after its command.
	flags := func(end string) string {
		return fmt.Sprintf("--env DB_PASSWORD=%[1]s --command '%s %s %[1]s' --conf spark.mesos.driver.labels=team:etl,copy:%[1]s,%[1]s:key "+
			"--conf spark.mesos.driver.webui.url=http://127.0.0.1/%[1]s", secretMarker, program, end)
	}
	for _, end := range []string{"run", "finish", "run", "fail"} {
		s.drivers = append(s.drivers, strings.Fields(c.asAnn(t, "ha-dispatcher submit "+flags(end)+" 2>/dev/null"))[0])
	}
	c.asAnn(t, "ha-dispatcher schedule set nightly --cron '0 2 1 1 *' -- "+flags("fail")+"; ha-dispatcher schedule run nightly")
	// One driver waits for an agent with the secret, and Mesos quotes the missing file of another.
	for _, more := range []string{
		flags("run") + " --conf spark.mesos.driver.constraints=rack:%[1]s --conf spark.copy.%[1]s=1 --run-name load/%[1]s --run-generation %[1]s",
		"--env DB_PASSWORD=%[1]s --conf spark.mesos.executor.home=/missing --class org.%[1]s " + c.rest(0) + "/%[1]s.jar",
	} {
		s.drivers = append(s.drivers, strings.Fields(c.asAnn(t, "ha-dispatcher submit "+fmt.Sprintf(more, secretMarker)+" 2>/dev/null"))[0])
	}
	c.asAnn(t, fmt.Sprintf("set -e; ha-dispatcher schedule update nightly --conf spark.copy=%[1]s; ha-dispatcher schedule pause nightly --note 'rotating %[1]s'; "+
		"ha-dispatcher queue pause default --note password=%[1]s; ha-dispatcher queue resume default", secretMarker))
	await("/v1/cluster/events", "spark.copy=")
	if out := c.asAnn(t, "ha-dispatcher schedule export > exported && ha-dispatcher schedule apply exported"); !strings.Contains(out, "unchanged") {
		t.Errorf("applying an export printed %q, want the schedule unchanged", out)
	}
	h := host(t, c, api.Application{
		ID: "app", Name: "app " + secretMarker, WebUIURL: "http://127.0.0.1/" + secretMarker,
		DriverURL: "spark://CoarseGrainedScheduler@127.0.0.1:7000", SparkHome: home,
		Properties: map[string]string{"spark.dynamicAllocation.enabled": "true", "spark.executor.cores": "1", "spark.executorEnv.DB_PASSWORD": secretMarker},
	})
	h.scale(2)
	s.executors = []string{"0", "1", "2"}
	for _, id := range s.drivers[:4] {
		await("/v1/drivers/"+id+"/logs?stream=stderr", outputMarker)
	}
	for _, id := range s.executors {
		await("/v1/apps/app/executors/"+id+"/logs?stream=stderr", outputMarker)
	}
	h.do(h.client.KillExecutors(t.Context(), "app", "1"))
	c.asAnn(t, "ha-dispatcher kill "+s.drivers[2])
	await("/v1/apps/app/executors", `"KILLED"`)
	await("/v1/drivers/"+s.drivers[1], `"FINISHED"`)
	await("/v1/drivers/"+s.drivers[2], `"finishedAt"`)
	await("/v1/drivers/"+s.drivers[3], failureMarker)
	await("/v1/drivers/"+s.drivers[5], `"finishedAt"`)
	return s
}

// checkSearches checks that a filter matches a secret only for those who may change the driver or the application.
func (s *scene) checkSearches(t *testing.T) {
	for search, found := range s.searchesWith(t, annsToken) {
		if !found {
			t.Errorf("%s has no match for an operator", search)
		}
	}
	for search, found := range s.searchesWith(t, s.tokens[loggedIn]) {
		if want := !strings.Contains(search, secretMarker); found != want {
			t.Errorf("%s has a match for a reader: %t, want %t", search, found, want)
		}
	}
}

// searchesWith returns, for some searches, whether they find anything with a token.
func (s *scene) searchesWith(t *testing.T, token string) map[string]bool {
	results := map[string]string{s.ports["web"] + "/apps?q=" + secretMarker: "app?id=app"}
	for _, list := range []string{s.ports["rest"] + "/v1/drivers", s.ports["web"] + "/drivers"} {
		for _, label := range []string{"team:etl", "copy", "copy:" + secretMarker, secretMarker} {
			results[list+"?label="+label] = s.drivers[0]
		}
		results[list+"?runName=load/"+secretMarker] = s.drivers[4]
		results[list+"?q=org."+secretMarker] = s.drivers[5]
	}
	found := map[string]bool{}
	for search, result := range results {
		_, body, err := s.ask(t.Context(), "GET", search, token)
		assert.NoError(t, err)
		found[search] = strings.Contains(body, result)
	}
	return found
}

func shuffleURL(t *testing.T) string {
	t.Helper()
	cfg := shuffle.DefaultConfig()
	cfg.Addr, cfg.HTTPAddr, cfg.DataDir = "127.0.0.1:0", "", ""
	cfg.Log = slog.New(slog.DiscardHandler)
	service := assert.Must(shuffle.New(cfg))
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- service.Serve(ctx) }()
	server := httptest.NewServer(service.Handler())
	t.Cleanup(func() { server.Close(); stop(); <-ended })
	return server.URL
}

// targets returns the paths and queries with which a route is requested.
func (s *scene) targets(path string) []string {
	each := func(targets []string, word string, values ...string) (out []string) {
		for _, target := range targets {
			if !strings.Contains(target, word) {
				out = append(out, target)
				continue
			}
			for _, value := range values {
				out = append(out, strings.Replace(target, word, value, 1))
			}
		}
		return out
	}
	ids := s.drivers
	switch {
	case strings.Contains(path, "/app"):
		ids = []string{"app"}
	case strings.Contains(path, "/schedule"):
		ids = []string{"nightly"}
	}
	query := map[string]string{
		"/driver": "?id={id}", "/driver/": "?id={id}", "/schedule": "?id={id}", "/app": "?id={id}&executor={executor}",
		"/v1/drivers": "?why=true", "/v1/events": "?since=1", "/live": "?since=1&health=",
		"/debug/pprof/": "{profile}?debug=1", "/debug/pprof/profile": "?seconds=1", "/debug/pprof/trace": "?seconds=0.1",
	}[path]
	if strings.HasSuffix(path, "/logs") {
		query = "?stream={stream}"
	}
	out := each(each([]string{path + query}, "{id}", ids...), "{executor}", s.executors...)
	out = each(each(out, "{stream}", "stdout", "stderr"), "{profile}", "", "heap", "goroutine", "cmdline")
	return each(each(out, "{verb}", "pause"), "{file}", "actions.js")
}

// check requests a route as each audience.
func (s *scene) check(t *testing.T, route string) {
	words, want := strings.Fields(route), exposures[route]
	var all sync.WaitGroup
	for who, token := range s.tokens {
		all.Go(func() {
			for _, target := range s.targets(words[2]) {
				status, body, err := s.ask(t.Context(), words[1], s.ports[words[0]]+target, token)
				refused := status == http.StatusUnauthorized || status == http.StatusForbidden
				needed := want.to
				if strings.HasSuffix(target, "/failure") && !strings.Contains(target, "/0/") { // it has not failed
					needed = loggedIn
				}
				if err != nil {
					t.Errorf("%s, as %s by audience %d: got the error %v (status %d), want none\n%.300s",
						route, target, who, err, status, body)
				} else if refused != (who < needed) {
					t.Errorf("%s, as %s by audience %d: got the status %d, want a refusal: %t\n%.300s",
						route, target, who, status, who < needed, body)
				}
				for _, marker := range []string{outputMarker, failureMarker, secretMarker} {
					at := strings.Index(body, marker)
					if at < 0 {
						continue
					}
					s.seen.Store(fmt.Sprint(who, route, marker), true)
					if least, shown := want.shows[marker]; !shown || who < least {
						t.Errorf("%s, as %s, shows audience %d what it should not see: %s",
							route, target, who, body[max(0, at-200):at+len(marker)])
					}
				}
			}
		})
	}
	all.Wait()
}

const schemathesis = "schemathesis==4.32.5"

// openAPITools are pinned, because another Hypothesis generates other requests from the same seed.
var openAPITools = []string{schemathesis, "hypothesis==6.178.0", "jsonschema-rs==0.60.3", "openapi-spec-validator==0.9.0", "PyYAML==6.0.5"}

// Standard tools read the API description, and a node responds to generated requests as described.
func TestRealSchemathesisFindsNoViolationOfTheAPISpec(t *testing.T) {
	t.Parallel()
	python := fixture.Require(t, func() (string, error) { return pythonWith(t.Context(), "schemathesis", schemathesis, openAPITools) })
	document, config := assert.Must(filepath.Abs("../../../docs/openapi.yaml")), assert.Must(filepath.Abs("testdata/schemathesis.toml"))
	// No task fits on this agent, so no generated command runs, and no generated URL is fetched.
	c := start(t, devcluster.Options{
		Nodes: 1, Agents: 1, Resources: "cpus:0.001;mem:1", NodeArgs: withTokens(t), Conf: []string{"spark.mesos.maxDrivers=100000"},
	})
	c.ready(t)
	driver := strings.Fields(c.asAnn(t, "ha-dispatcher submit --command true 2>/dev/null"))[0]
	c.asAnn(t, "ha-dispatcher schedule set nightly --cron '0 2 1 1 *' -- --command true")
	host(t, c, api.Application{ID: "app", Name: "app", DriverURL: "spark://CoarseGrainedScheduler@127.0.0.1:7000", SparkHome: c.dir})

	run := func(tool string, args ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 5*waitTimeout)
		defer cancel()
		cmd := fixture.Command(ctx, filepath.Join(filepath.Dir(python), tool), args...)
		cmd.Dir = t.TempDir()
		cmd.Env = append(os.Environ(), "TOKEN="+annsToken, "DRIVER="+driver, "PYTHONHASHSEED=0", "NO_PROXY=127.0.0.1", "NO_COLOR=1")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s failed: %v\n%s", tool, err, out)
		}
		return string(out)
	}
	run("python", "-c", "import sys, yaml; yaml.safe_load(open(sys.argv[1], encoding='utf-8'))", document)
	run("openapi-spec-validator", document)
	out := run("schemathesis", "--config-file", config, "run", document, "--url", c.rest(0))
	if !regexp.MustCompile(`\d{3,} generated`).MatchString(out) {
		t.Error("too few requests were generated")
	}
	t.Log(out)
}
