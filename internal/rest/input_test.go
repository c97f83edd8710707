package rest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestBadInputAboutApplicationsIsRefused(t *testing.T) {
	h := newHost()
	h.app(t, "a", 2)
	h.launch("a")
	s := newServer(t, hostConfig(h), h.node)
	many := func(item string, n int) string { return strings.Repeat(item+",", n-1) + item }
	for name, c := range map[string]struct {
		route, body string
		status      int
		want        string
	}{
		"empty":               {"POST /v1/apps", "", 400, "empty"},
		"no JSON":             {"POST /v1/apps", "x", 400, "invalid character"},
		"cut":                 {"POST /v1/apps", `{"name":`, 400, "truncated"},
		"no object":           {"POST /v1/apps", "[]", 400, "JSON object"},
		"two values":          {"POST /v1/apps", application("") + "{}", 400, "more than one value"},
		"trailing bracket":    {"POST /v1/apps", application("") + "]", 400, "more than one value"},
		"unknown field":       {"POST /v1/apps", application(`,"colour":"x"`), 400, `unknown field "colour"`},
		"wrong type":          {"POST /v1/apps", application(`,"id":7`), 400, "'id' has an invalid value (a JSON number)"},
		"null":                {"POST /v1/apps", "null", 400, "'name' is missing"},
		"no name":             {"POST /v1/apps", strings.Replace(application(""), `"a"`, `""`, 1), 400, "'name' is missing"},
		"long name":           {"POST /v1/apps", strings.Replace(application(""), `"a"`, `"`+strings.Repeat("n", 1025)+`"`, 1), 400, "'name' is longer"},
		"control character":   {"POST /v1/apps", strings.Replace(application(""), `"a"`, `"a\n"`, 1), 400, "'name' contains a control"},
		"id with a slash":     {"POST /v1/apps", application(`,"id":"a/b"`), 400, "'id'"},
		"id of two dots":      {"POST /v1/apps", application(`,"id":".."`), 400, "'id'"},
		"long id":             {"POST /v1/apps", application(`,"id":"` + strings.Repeat("i", 201) + `"`), 400, "'id'"},
		"no driver":           {"POST /v1/apps", `{"name":"a","properties":{}}`, 400, "'driverUrl'"},
		"driver by http":      {"POST /v1/apps", strings.Replace(application(""), "spark://", "http://", 1), 400, "'driverUrl'"},
		"driver, no port":     {"POST /v1/apps", strings.Replace(application(""), "h:1", "h", 1), 400, "'driverUrl'"},
		"driver, no name":     {"POST /v1/apps", strings.Replace(application(""), "CoarseGrainedScheduler@", "", 1), 400, "'driverUrl'"},
		"driver, password":    {"POST /v1/apps", strings.Replace(application(""), "Scheduler@", "Scheduler:hunter2@", 1), 400, "'driverUrl'"},
		"web page by file":    {"POST /v1/apps", application(`,"webUiUrl":"file:///etc/passwd"`), 400, "'webUiUrl'"},
		"version":             {"POST /v1/apps", application(`,"sparkVersion":"latest"`), 400, "'sparkVersion'"},
		"negative timeout":    {"POST /v1/apps", application(`,"failoverTimeoutMs":-1`), 400, "'failoverTimeoutMs'"},
		"tiny timeout":        {"POST /v1/apps", application(`,"failoverTimeoutMs":999`), 400, "'failoverTimeoutMs'"},
		"endless timeout":     {"POST /v1/apps", application(`,"failoverTimeoutMs":9223372036854775807`), 400, "'failoverTimeoutMs'"},
		"timeout too large":   {"POST /v1/apps", application(`,"failoverTimeoutMs":92233720368547758070`), 400, "'failoverTimeoutMs' has an invalid value"},
		"another property":    {"POST /v1/apps", strings.Replace(application(""), `{}`, `{"java.home":"x"}`, 1), 400, "java.home"},
		"property, no text":   {"POST /v1/apps", strings.Replace(application(""), `{}`, `{"spark.x":1}`, 1), 400, "has an invalid value"},
		"zero byte":           {"POST /v1/apps", strings.Replace(application(""), `{}`, `{"spark.x":"a\u0000"}`, 1), 400, "zero byte"},
		"large properties":    {"POST /v1/apps", strings.Replace(application(""), `{}`, `{"spark.x":"`+strings.Repeat("v", 1<<20)+`"}`, 1), 400, "bytes together"},
		"many properties":     {"POST /v1/apps", strings.Replace(application(""), `{}`, manyProperties(5001), 1), 400, "more than 5000"},
		"negative total":      {"PUT /v1/apps/a/totals", `{"totals":[{"profile":0,"total":-1}]}`, 400, "total of profile 0"},
		"total too large":     {"PUT /v1/apps/a/totals", `{"totals":[{"profile":0,"total":2147483648}]}`, 400, "between 0 and"},
		"total with a part":   {"PUT /v1/apps/a/totals", `{"totals":[{"profile":0,"total":1.5}]}`, 400, "'totals.total' has an invalid value"},
		"profile twice":       {"PUT /v1/apps/a/totals", `{"totals":[{"profile":3,"total":1},{"profile":3,"total":2}]}`, 400, "profile 3 comes twice"},
		"negative profile":    {"PUT /v1/apps/a/totals", `{"totals":[{"profile":-1,"total":1}]}`, 400, "'totals.profile'"},
		"negative cores":      {"PUT /v1/apps/a/totals", `{"totals":[{"profile":3,"total":1,"cores":-1}]}`, 400, "resources of profile 3"},
		"many profiles":       {"PUT /v1/apps/a/totals", `{"totals":[` + many("{}", 1001) + `]}`, 400, "1000 resource profiles"},
		"no totals":           {"PUT /v1/apps/a/totals", `{}`, 400, "'totals' is missing"},
		"misspelt":            {"PUT /v1/apps/a/totals", `{"totals":[{"profil":0}]}`, 400, `unknown field "profil"`},
		"host with a blank":   {"PUT /v1/apps/a/totals", `{"totals":[],"hosts":{"a b":1}}`, 400, "'hosts'"},
		"negative tasks":      {"PUT /v1/apps/a/totals", `{"totals":[],"hosts":{"h":-1}}`, 400, "tasks of h"},
		"nobody to kill":      {"POST /v1/apps/a/kill", `{"executors":[]}`, 400, "1 to 10000"},
		"an empty id":         {"POST /v1/apps/a/kill", `{"executors":[""]}`, 400, "not an executor id"},
		"a long id":           {"POST /v1/apps/a/kill", `{"executors":["` + strings.Repeat("1", 65) + `"]}`, 400, "not an executor id"},
		"many to kill":        {"POST /v1/apps/a/kill", `{"executors":[` + many(`"1"`, 10001) + `]}`, 400, "10000"},
		"unknown executor":    {"POST /v1/apps/a/kill", `{"executors":["0","7"]}`, 409, "never had an executor 7"},
		"no executor's id":    {"POST /v1/apps/a/kill", `{"executors":["driver"]}`, 409, "never had"},
		"no host":             {"POST /v1/apps/a/exclude", `{}`, 400, "'host'"},
		"long host":           {"POST /v1/apps/a/exclude", `{"host":"` + strings.Repeat("h", 256) + `"}`, 400, "'host'"},
		"host with a slash":   {"POST /v1/apps/a/exclude", `{"host":"a/b"}`, 400, "'host'"},
		"negative duration":   {"POST /v1/apps/a/exclude", `{"host":"h","durationMs":-1}`, 400, "'durationMs'"},
		"duration too long":   {"POST /v1/apps/a/exclude", `{"host":"h","durationMs":9223372036854775807}`, 400, "'durationMs'"},
		"long reason":         {"POST /v1/apps/a/exclude", `{"host":"h","reason":"` + strings.Repeat("r", 1025) + `"}`, 400, "'reason'"},
		"admit for a time":    {"POST /v1/apps/a/admit", `{"host":"h","durationMs":5}`, 400, "only 'host'"},
		"a key that is none":  {"PUT /v1/apps/a/totals", `{"totals":[]}`, 400, "Idempotency-Key"},
		"a body that is huge": {"POST /v1/apps/a/kill", strings.Repeat(" ", 11<<20), 413, "limit"},
	} {
		t.Run(name, func(t *testing.T) {
			method, path, _ := strings.Cut(c.route, " ")
			header := []string{}
			if strings.Contains(c.want, "Idempotency-Key") {
				header = []string{"Idempotency-Key", strings.Repeat("k", 256)}
			}
			w := do(s, method, path, c.body, header...)
			e := errorOf(t, w.Body.Bytes())
			if w.Code != c.status || e.Outcome != notExecuted || !strings.Contains(e.Message, c.want) || strings.Contains(e.Message, "hunter2") {
				t.Errorf("status %d, %+v; want %d with %q", w.Code, e, c.status, c.want)
			}
		})
	}
	if list := get[api.AppList](t, s, "/v1/apps"); len(list.Applications) != 1 || list.Applications[0].Totals[0].Total != 2 {
		t.Errorf("got %+v, want one application, still with a total of 2", list)
	}
	if e, _ := h.state.Executor("a", "0"); e.State != fsm.ExecutorLaunching {
		t.Errorf("executor 0 is %s: with an unknown one beside it, none is to be killed", e.State)
	}
}

func manyProperties(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `,"spark.p%d":""`, i)
	}
	return "{" + b.String()[1:] + "}"
}

// FuzzAppInput checks that any input either succeeds or is refused with a 4xx status.
func FuzzAppInput(f *testing.F) {
	for _, body := range []string{
		application(""), application(`,"id":"a","failoverTimeoutMs":1000`), `{"totals":[{"profile":0,"total":2}],"hosts":{"h":1}}`,
		`{"executors":["0"]}`, `{"host":"h","durationMs":5,"reason":"r"}`, "", "null", "[]", "{}{}", `{"totals":[{"total":1e3}]}`,
	} {
		f.Add(body)
	}
	h := newHost()
	h.app(f, "a", 1)
	s := newServer(f, hostConfig(h), h.node)
	f.Fuzz(func(t *testing.T, body string) {
		for _, r := range []string{"POST /v1/apps", "PUT /v1/apps/a/totals", "POST /v1/apps/a/kill", "POST /v1/apps/a/exclude", "POST /v1/apps/a/admit"} {
			method, path, _ := strings.Cut(r, " ")
			if w := do(s, method, path, body); w.Code >= 500 && !strings.Contains(w.Body.String(), "hosted already") {
				t.Errorf("%s: got %d %s, want no server error", r, w.Code, w.Body)
			}
		}
	})
}

func TestARequestWithAMalformedHeaderChangesNothing(t *testing.T) {
	h := newHost()
	h.app(t, "a", 1)
	h.scheduleOf(t, "ann")
	id := h.submitNamed("a", "")
	s, root := guardedHost(t, h), h.login(t, "root", fsm.RoleOperate)
	refused := func(header string, requests map[string]string) {
		for request, body := range requests {
			method, path, _ := strings.Cut(request, " ")
			r, w := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
			r.Header = http.Header{root[0]: root[1:], header: {"1", "2"}}
			before := h.state.Index()
			s.ServeHTTP(w, r)
			if w.Code != 400 || !strings.Contains(w.Body.String(), header) || h.state.Index() != before {
				t.Errorf("%s: got %d %s and %d entries, want 400 for %s and none", request, w.Code, w.Body, h.state.Index()-before, header)
			}
		}
	}
	ofSchedules := map[string]string{
		"PUT /v1/schedules/s":         `{"cron":"@daily","submission":` + minimal + `}`,
		"POST /v1/schedules/s/update": `{"keep":1}`,
		"DELETE /v1/schedules/s":      "",
	}
	refused("If-Match", ofSchedules)
	refused("Idempotency-Key", ofSchedules)
	refused("Idempotency-Key", map[string]string{
		"POST /v1/submissions/create": minimal, "POST /v1/submissions/kill/" + id: "", "POST /v1/drivers/" + id + "/resubmit": "",
		"POST /v1/apps": application(""), "DELETE /v1/apps/a": "", "PUT /v1/apps/a/totals": `{"totals":[]}`, "DELETE /v1/tokens/root": "",
	})
	before := h.state.Index()
	outdated := append([]string{"If-Match", "1"}, root...)
	assert.Equal(t, "an outdated revision", statusOf(s, "POST /v1/schedules/s/update", `{"keep":1}`, outdated...), 409)
	assert.Equal(t, "attempts with it", h.state.Index()-before, 1)
}

func TestRequestsOfUnlimitedSizeAreRefused(t *testing.T) {
	s := newServer(t, testConfig(), &importing{node: newNode()})
	post := func(path string, v any) int {
		body, err := json.Marshal(v)
		assert.NoError(t, err)
		return statusOf(s, "POST "+path, string(body))
	}
	files := slices.Repeat([]api.File{{SHA256: listedFile}}, maxCheckedFiles+1)
	assert.Equal(t, "too many files", post("/v1/files/check", api.FileCheck{Files: files}), 400)
	left := &importapi.LeftOut{Digests: map[string]string{}}
	for i := range importapi.MaxDrivers + 1 {
		left.Digests[strconv.Itoa(i)] = ""
	}
	assert.Equal(t, "too many drivers", post(importPath, importapi.Request{FrameworkID: "fw", LeftOut: left}), 400)

	announce := func(method, path string, length int64) int {
		r, w := httptest.NewRequest(method, path, nil), httptest.NewRecorder()
		r.ContentLength = length
		s.ServeHTTP(w, r)
		return w.Code
	}
	assert.Equal(t, "a file without a size", announce("PUT", "/v1/files/"+listedFile, -1), 411)
	assert.Equal(t, "a large body, before it is sent", announce("POST", "/v1/submissions/create", 1<<30), 413)

	x := &exchange{srv: s, w: httptest.NewRecorder(), r: httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(make([]byte, 1<<16)))}
	if _, err := io.ReadAll(&streamReader{x: x, remaining: 10}); err == nil {
		t.Error("an archive was read beyond its limit")
	}
}
