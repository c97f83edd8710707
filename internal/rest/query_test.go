package rest

import (
	"net/http"
	"slices"
	"strings"
	"testing"
)

func TestWritesAcceptOnlyTheDescribedParameters(t *testing.T) {
	s := newServer(t, testConfig(), newNode())
	for _, r := range s.routes {
		for method := range r.methods {
			if r.spark || method == http.MethodGet || method == http.MethodHead {
				continue
			}
			item := document(t).Paths.Find(r.path)
			var names []string
			for _, p := range slices.Concat(item.Parameters, item.GetOperation(method).Parameters) {
				if p.Value.In == "query" {
					names = append(names, p.Value.Name)
				}
			}
			if slices.Sort(names); !slices.Equal(names, r.parameters) {
				t.Errorf("%s %s accepts %v, but %v are described", method, r.path, r.parameters, names)
			}
			if w := do(s, method, strings.Replace(r.path, "{id}", "x", 1)+"?_=1&_=2&consistency=stale", "{}"); strings.Contains(w.Body.String(), "parameter") {
				t.Errorf("%s %s refuses parameters that ask for nothing: %s", method, r.path, w.Body)
			}
			for query, want := range map[string]string{"dryRun=true": "'dryRun'", "Once=true": "'Once'", "once=true;": "cannot parse", "once=true&once=false": "several values"} {
				w := do(s, method, strings.Replace(r.path, "{id}", "x", 1)+"?"+query, "{}")
				if e := errorOf(t, w.Body.Bytes()); w.Code != 400 || e.Outcome != notExecuted || !strings.Contains(e.Message, want) {
					t.Errorf("%s %s?%s: got status %d, %+v, want 400 and not_executed with %q", method, r.path, query, w.Code, e, want)
				}
			}
		}
	}
}

func TestReadsRefuseMalformedQueries(t *testing.T) {
	s := newServer(t, testConfig(), newNode())
	for _, r := range s.routes {
		if r.spark || r.role == rolePublic || r.methods[http.MethodGet] == nil {
			continue
		}
		for _, query := range []string{"user=a;b", "user=100%", "user=&user=x"} {
			if w := do(s, "GET", strings.NewReplacer("{id}", "x", "{executor}", "0").Replace(r.path)+"?"+query, ""); w.Code != 400 {
				t.Errorf("%s?%s: got status %d, want 400", r.path, query, w.Code)
			}
		}
	}
	for _, path := range []string{"/v1/drivers?state=QUEUED&state=FAILED&label=a%3D1&label=b%3D2", "/v1/submissions/status/x?a;b"} {
		if w := do(s, "GET", path, ""); w.Code != 200 {
			t.Errorf("%s: got status %d, want 200", path, w.Code)
		}
	}
}

func TestEmptyPartsOfAWriteAreRefused(t *testing.T) {
	s := newServer(t, testConfig(), newNode())
	for _, path := range []string{"/v1/drivers//resubmit", "/v1/apps//tasks/answer", "/v1/schedules//pause"} {
		if w := do(s, "POST", path, ""); w.Code != 400 || !strings.Contains(w.Body.String(), "empty segment") {
			t.Errorf("%s: got %d %s, want 400 with %q", path, w.Code, w.Body, "empty segment")
		}
	}
	for _, values := range [][]string{{""}, {`""`}, {"1", "2"}} {
		x := &exchange{r: &http.Request{Header: http.Header{"If-Match": values}}}
		if _, f := x.ifMatchRevision(); f == nil || f.status != 400 {
			t.Errorf("If-Match %q: got %+v, want status 400", values, f)
		}
	}
}
