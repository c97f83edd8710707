package operator

import (
	"context"
	"errors"
	"flag"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

type visits struct{ Names []string }

const adminToken, annToken = "the-token-of-an-admin", "the-token-of-a-client"

var (
	visitKinds raftstore.Kinds[visits]
	visit      = raftstore.Register(&visitKinds, "visit", func(v *visits, a remote.Authenticated) ([]string, error) {
		if len(v.Names) > 0 {
			return nil, errOccupied
		}
		v.Names = append(v.Names, a.Caller)
		return v.Names, nil
	})
	errOccupied = remote.NewRefusal(http.StatusConflict, "occupied", "somebody is there")
)

// program is a service with the files and the flags of one node.
type program struct {
	Service[visits]
	t        *testing.T
	dir, url string
	flags    string
}

func newProgram(t *testing.T) *program {
	dir, addr := t.TempDir(), netutil.ReserveAddr(t)
	p := &program{t: t, dir: dir, url: "http://" + addr}
	p.flags = strings.ReplaceAll("-node-id n1 -data-dir DIR/n1 -token-file DIR/tokens -client-token-file DIR/clients", "DIR", dir) +
		" -http-addr " + addr + " -peers n1=" + netutil.ReserveAddr(t)
	p.write("tokens", "admin:"+adminToken)
	p.write("clients", "ann:"+annToken)
	p.Service = Service[visits]{
		Config: raftstore.Config{Logger: slog.New(slog.DiscardHandler)},
		Kinds:  &visitKinds, Routes: []httpapi.Route{httpapi.Kind("visit", visit)},
	}
	return p
}

func (p *program) write(name, text string) {
	assert.NoError(p.t, os.WriteFile(filepath.Join(p.dir, name), []byte(text+"\n"), 0o600))
}

// want runs the program until it ends, and returns its output.
func (p *program) want(ctx context.Context, code int, args string) string {
	var out strings.Builder
	if got := p.run(ctx, "visits", flag.NewFlagSet("", flag.PanicOnError), strings.Fields(args), &out, &out); got != code {
		p.t.Errorf("visits %s exits with %d, want %d:\n%s", args, got, code, &out)
	}
	return out.String()
}

// start runs a node, and returns the function that stops it.
func (p *program) start(flags string) (stop func()) {
	ctx, cancel := context.WithCancel(p.t.Context())
	ended := make(chan string, 1)
	go func() { ended <- p.want(ctx, 0, p.flags+flags) }()
	testutil.WaitUntil(p.t, "the node to be ready", func() bool { return strings.HasPrefix(p.request("GET /readyz", ""), "200") })
	return func() {
		cancel()
		assert.Equal(p.t, "the output of a clean stop", <-ended, "")
	}
}

// request returns the status and the body of a response.
func (p *program) request(route, token string) string {
	method, path, _ := strings.Cut(route, " ")
	r := assert.Must(http.NewRequestWithContext(p.t.Context(), method, p.url+path, nil))
	r.Header, r.Close = http.Header{"Authorization": {"Bearer " + token}, "Idempotency-Key": {"1"}}, true
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	return response.Status + " " + string(assert.Must(io.ReadAll(response.Body)))
}

func TestOneCallRunsAWholeService(t *testing.T) {
	p := newProgram(t)
	p.Handlers = map[string]Handler[visits]{"GET /again": func(w http.ResponseWriter, r *http.Request, n *raftstore.Node[visits], who string) {
		names, err := visit.Do(r.Context(), n, remote.Authenticated{Caller: who})
		Respond(w, names, err)
	}}
	var readAtStop atomic.Bool
	p.Workers = []Worker[visits]{
		func(context.Context, *raftstore.Node[visits]) error { return nil },
		func(ctx context.Context, node *raftstore.Node[visits]) error {
			<-ctx.Done()
			_, err := node.ReadStale(context.WithoutCancel(ctx), func(*visits) {})
			readAtStop.Store(err == nil)
			return ctx.Err()
		},
	}
	stop := p.start(" -backup-dir " + filepath.Join(p.dir, "backups"))
	for _, route := range []string{"POST /visit", "GET /again"} {
		assert.Contains(t, p.request(route, adminToken), "401", "send a client's token")
	}
	assert.Contains(t, p.request("POST /visit", annToken), `200 OK ["ann"]`)
	assert.Contains(t, p.request("GET /again", annToken), "409", `"outcome":"executed","refusal":"occupied"`)
	assert.Contains(t, p.request("GET /metrics", adminToken), `route_refusals_total{code="internal",node="n1",route="visit"} 0`)
	testutil.WaitUntil(t, "the backups to start",
		func() bool { return strings.Contains(p.request("GET /metrics", adminToken), "backup_interval") })
	for path, want := range map[string]string{"heap": "200", "cpu?seconds=1": "200", "cpu?seconds=0": "400", "disk": "404"} {
		assert.Equal(t, "the status of the profile "+path, p.request("GET /cluster/profiles/"+path, adminToken)[:3], want)
	}
	assert.Contains(t, p.request("GET /cluster/profiles/heap", annToken), "401")

	status := "cluster status -server " + p.url + " -token-file " + filepath.Join(p.dir, "tokens")
	p.want(t.Context(), 0, status+" -wait 1m")
	p.write("clients", "ann")
	testutil.WaitUntil(t, "the status to report the broken file", func() bool {
		return strings.Contains(p.request("GET /cluster/status", adminToken), "it keeps its old tokens")
	})
	stop()
	assert.Equal(t, "the node was open until the worker had stopped", readAtStop.Load(), true)
	assert.Contains(t, p.want(t.Context(), 0, "cluster state -data-dir "+filepath.Join(p.dir, "n1")), `"ann"`)
}

func TestAServiceWithItsOwnCallerNeedsNoFileOfTokens(t *testing.T) {
	p := newProgram(t)
	p.HTTP.Caller = func(*http.Request) (string, error) { return "bob", nil }
	p.want(t.Context(), 2, p.flags)
	p.flags = strings.Replace(p.flags, "-client-token-file", "-metrics-token-file", 1)
	defer p.start("")()
	assert.Contains(t, p.request("POST /visit", ""), `["bob"]`)
}

func TestAWorkerThatFailsStopsTheService(t *testing.T) {
	p := newProgram(t)
	p.Workers = []Worker[visits]{func(context.Context, *raftstore.Node[visits]) error { return errors.New("no mail server") }}
	assert.Contains(t, p.want(t.Context(), 1, p.flags), "worker 1 has failed: no mail server")
	p.Workers = []Worker[visits]{func(context.Context, *raftstore.Node[visits]) error { panic("a bug") }}
	assert.Contains(t, p.want(t.Context(), 1, p.flags), "worker 1 has failed: it panicked: a bug")
	starts := 0
	p.Workers = []Worker[visits]{func(context.Context, *raftstore.Node[visits]) error {
		starts++
		return []error{raftstore.ErrKindDisabled, raftstore.ErrOutcomeUnknown, errors.New("the third start")}[starts-1]
	}}
	assert.Contains(t, p.want(t.Context(), 1, p.flags), "the third start")
	p.Workers, p.Routes = nil, append(p.Routes, p.Routes...)
	assert.Contains(t, p.want(t.Context(), 1, p.flags), "another route has that name") // so the first run has closed its node
}

func TestTheWorkersOutlastTheRunningRequests(t *testing.T) {
	p := newProgram(t)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	working := make(chan context.Context, 1)
	p.Workers = []Worker[visits]{func(ctx context.Context, _ *raftstore.Node[visits]) error {
		working <- ctx
		<-ctx.Done()
		return nil
	}}
	abandoned := make(chan bool, 1)
	p.Handlers = map[string]Handler[visits]{"GET /stop": func(_ http.ResponseWriter, r *http.Request, _ *raftstore.Node[visits], _ string) {
		worker := <-working
		stop()
		abandoned <- worker.Err() != nil && r.Context().Err() == nil
	}}
	ended := make(chan string, 1)
	go func() { ended <- p.want(ctx, 0, p.flags) }()
	testutil.WaitUntil(t, "a request to stop the node", func() bool {
		p.request("GET /stop", annToken)
		return ctx.Err() != nil
	})
	assert.Equal(t, "the output of a clean stop", <-ended, "")
	assert.Equal(t, "whether the worker was stopped while the request ran", <-abandoned, false)
}

func TestTheLimitOfConnectionsReachesTheServer(t *testing.T) {
	p := newProgram(t)
	p.MaxConnections = -1
	p.Workers = []Worker[visits]{func(context.Context, *raftstore.Node[visits]) error { return errors.New("no need to run on") }}
	assert.Contains(t, p.want(t.Context(), 1, p.flags), "MaxConnections must not be negative")
}

func TestAServiceExplainsWrongUsage(t *testing.T) {
	p := newProgram(t)
	p.write("twins", "ann:"+annToken+"\nbob:"+annToken)
	for args, want := range map[string]string{
		"":                 "-client-token-file is required",
		"status":           "admin commands start with 'visits cluster'",
		"-data-directory":  "see 'visits -h'",
		p.flags + " extra": `"extra" is not a flag`,
		strings.Replace(p.flags, "/clients", "/twins", 1): `"ann" and "bob" have the same token`,
	} {
		assert.Contains(t, p.want(t.Context(), 2, args), want)
	}
	help := p.want(t.Context(), 0, "-h") + p.want(t.Context(), 0, "cluster help")
	assert.Contains(t, help, "-backup-dir", "-metrics-token-file", "visits cluster help", "restore")
	assert.NotContains(t, help, "Mesos", "reinstate")
	p.Kinds = nil
	assert.Contains(t, p.want(t.Context(), 1, p.flags), "Service.Kinds is required")
}

func TestAHandlersOwnRefusalHasExecutedNothing(t *testing.T) {
	w := httptest.NewRecorder()
	Respond(w, nil, errOccupied)
	assert.Equal(t, "the status", w.Code, http.StatusConflict)
	assert.Contains(t, w.Body, `"outcome":"not executed","refusal":"occupied"`)
	assert.Equal(t, "the status after an unknown outcome", HTTPStatus(errors.Join(errOccupied, raftstore.ErrOutcomeUnknown)), 504)
}

// Many programs serve http.DefaultServeMux to their clients.
func TestImportingThisPackagePublishesNoProfiles(t *testing.T) {
	_, pattern := http.DefaultServeMux.Handler(httptest.NewRequest(http.MethodGet, "/debug/pprof/", nil))
	assert.Equal(t, "the pattern that matches", pattern, "")
}

func TestAClientIsNoOperatorEvenIfBothFilesHaveItsToken(t *testing.T) {
	p := newProgram(t)
	assert.Contains(t, p.want(t.Context(), 2, strings.Replace(p.flags, "/tokens", "/clients", 1)), "give clients their own")
	defer p.start("")()
	p.write("tokens", "admin:"+adminToken+"\nann:"+annToken)
	testutil.WaitUntil(t, "the status to report the shared token", func() bool {
		return strings.Contains(p.request("GET /cluster/status", adminToken), "give clients their own")
	})
	assert.Contains(t, p.request("GET /cluster/backup", annToken), "401", "-client-token-file")
}

func TestABusyPortIsFoundBeforeTheNodeFoundsACluster(t *testing.T) {
	p := newProgram(t)
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	assert.Contains(t, p.want(t.Context(), 1, p.flags+" -http-addr "+other.Listener.Addr().String()), "-http-addr")
	_, err := os.Stat(filepath.Join(p.dir, "n1"))
	assert.ErrorIs(t, "the data directory", err, os.ErrNotExist)
}

func TestHandlersHideNoRoute(t *testing.T) {
	p := newProgram(t)
	page := func(w http.ResponseWriter, r *http.Request, _ *raftstore.Node[visits], caller string) {
		_, _ = io.WriteString(w, r.PathValue("path")+" for "+caller)
	}
	for pattern, want := range map[string]string{
		"GET /visit": "another route has that path", "/metrics": "belongs to the operators", "GET /cluster/x": "belongs to the operators",
		"GET": "missing /",
	} {
		p.Handlers = map[string]Handler[visits]{pattern: page}
		assert.Contains(t, p.want(t.Context(), 1, p.flags), want)
	}
	p.Handlers = map[string]Handler[visits]{"/{path...}": page}
	defer p.start("")()
	assert.Contains(t, p.request("GET /a/b", annToken), "a/b for ann")
	assert.Contains(t, p.request("GET /visit?new-key", annToken), `{"key":`)
	assert.Contains(t, p.request("POST /visit", annToken), `["ann"]`)
}
