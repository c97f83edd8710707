package rest

import (
	"context"
	"encoding/json"
	"flag"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

var loadDocument = sync.OnceValues(func() (*openapi3.T, error) {
	doc, err := openapi3.NewLoader().LoadFromFile("../../docs/openapi.yaml")
	if err != nil {
		return nil, err
	}
	return doc, doc.Validate(context.Background())
})

func document(t testing.TB) *openapi3.T {
	t.Helper()
	doc, err := loadDocument()
	if err != nil {
		t.Fatal(err)
	}
	return doc
}

var update = flag.Bool("update", false, "write openapi.json")

func TestServedDocumentIsUpToDate(t *testing.T) {
	want, err := json.Marshal(document(t))
	if err == nil && *update {
		err = os.WriteFile("openapi.json", want, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	if got := do(newServer(t, testConfig(), newNode()), http.MethodGet, "/v1/openapi.json", ""); !*update && got.Body.String() != string(want) {
		t.Error("openapi.json is out of date: run go generate ./internal/rest")
	}
}

func TestTheDocumentHasEveryRouteAndNoOther(t *testing.T) {
	doc := document(t)
	s := newServer(t, testConfig(), newNode())
	var served, described []string
	for _, r := range s.routes {
		for method := range r.methods {
			served = append(served, method+" "+r.path)
		}
	}
	for path, item := range doc.Paths.Map() {
		for method := range item.Operations() {
			described = append(described, method+" "+path)
		}
	}
	slices.Sort(served)
	slices.Sort(described)
	if !slices.Equal(served, described) {
		t.Errorf("got the routes\n%v\nwant those of the document\n%v", served, described)
	}
	for _, route := range described {
		method, path, _ := strings.Cut(route, " ")
		if path == "/v1/events" {
			continue // a stream never ends by itself; see route_events_test.go
		}
		w := do(s, method, strings.Replace(path, "{id}", "x", 1), minimal)
		if w.Code == http.StatusMethodNotAllowed || w.Code == statusUnknownProtocol {
			t.Errorf("%s is described: got the status %d, want neither %d nor %d",
				route, w.Code, http.StatusMethodNotAllowed, statusUnknownProtocol)
		}
	}
}

// described checks a reply against the document. do calls it for each one, so that every
// test of the server tests the document too.
func described(t testing.TB, s *Server, method, path string, w *httptest.ResponseRecorder) {
	t.Helper()
	route, _, _ := s.match(strings.SplitN(path, "?", 2)[0])
	item := document(t).Paths.Find(route.path)
	if item == nil || item.GetOperation(method) == nil {
		return // not a route
	}
	response := item.GetOperation(method).Responses.Status(w.Code)
	if response == nil {
		t.Errorf("%s %s: status %d is not described", method, path, w.Code)
		return
	}
	for name, h := range response.Value.Headers {
		if h.Value.Required && w.Header().Get(name) == "" {
			t.Errorf("%s %s: header %s is missing", method, path, name)
		}
	}
	content := response.Value.Content.Get("application/json")
	isText := strings.HasPrefix(w.Header().Get("Content-Type"), "text/plain") && response.Value.Content["text/plain"] != nil
	if content == nil || method == http.MethodHead || isText {
		return
	}
	conforms(t, content.Schema.Value, w.Body.Bytes())
}

func conforms(t testing.TB, schema *openapi3.Schema, raw []byte) {
	t.Helper()
	var v any
	if err := json.Unmarshal(raw, &v); err != nil {
		t.Fatalf("%v in %s", err, raw)
	}
	if err := schema.VisitJSON(v, openapi3.MultiErrors(), openapi3.EnableFormatValidation()); err != nil {
		t.Errorf("%v\nin %s", err, raw)
	}
}

// check returns the status of a reply, which do has compared with the document.
func check(_ *testing.T, _ *openapi3.T, s *Server, method, path, body string, header ...string) int {
	return do(s, method, path, body, header...).Code
}

func TestTheSparkPluginNeedsNoToken(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile, cfg.Auth.AnonymousReads = tokenFile(t, "ann:"+annsToken), false
	cfg.SparkPlugin = []byte("jar")
	w := do(newServer(t, cfg, newNode()), "GET", "/spark/ha-dispatcher-spark.jar", "")
	if w.Code != 200 || w.Body.String() != "jar" || w.Header().Get("Content-Type") != "application/java-archive" {
		t.Errorf("got %d %v %s, want 200 and the jar as application/java-archive", w.Code, w.Header(), w.Body)
	}
}

// People copy the examples, so the server must accept them.
func TestOpenAPIExamplesAreAccepted(t *testing.T) {
	doc := document(t)
	h := newHost()
	s := newServer(t, hostConfig(h), h.node)
	example := func(path, method string) string {
		content := doc.Paths.Find(path).GetOperation(method).RequestBody.Value.Content.Get("application/json")
		if err := content.Schema.Value.VisitJSON(content.Example); err != nil {
			t.Errorf("the example of %s %s does not match its schema: %v", method, path, err)
		}
		raw, _ := json.Marshal(content.Example)
		return string(raw)
	}
	w := do(s, "POST", "/v1/apps", example("/v1/apps", "POST"))
	var st api.AppStatus
	if err := json.Unmarshal(w.Body.Bytes(), &st); err != nil || w.Code != 201 {
		t.Fatalf("got %d %s, want 201 and an application", w.Code, w.Body)
	}
	h.subscribe(st.ID)
	for range 4 {
		if w := do(s, "PUT", "/v1/apps/"+st.ID+"/totals", example("/v1/apps/{id}/totals", "PUT")); w.Code != 200 {
			t.Fatalf("got %d %s, want 200", w.Code, w.Body)
		}
		h.launch(st.ID)
	}
	for _, verb := range []string{"kill", "exclude", "admit"} {
		if w := do(s, "POST", "/v1/apps/"+st.ID+"/"+verb, example("/v1/apps/{id}/"+verb, "POST")); w.Code != 200 {
			t.Errorf("%s: got %d %s, want 200", verb, w.Code, w.Body)
		}
	}
}
