package scheduler

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func TestOnlyAFinalAnswerHidesTheFrameworks(t *testing.T) {
	credentials, err := mesosutil.NewCredentials("spark", "secret")
	if err != nil {
		t.Fatal(err)
	}
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, secret, _ := r.BasicAuth(); secret == "secret" && r.URL.Path == "/api/v1" {
			fmt.Fprint(w, `{"get_frameworks":{"frameworks":[{"framework_info":{"id":{"value":"fw"}},"connected":true}]}}`)
		}
	}))
	defer leader.Close()
	for status, want := range map[int]string{307: "listed", 200: "hidden", 401: "hidden", 404: "hidden", 502: "hidden", 503: "failed"} {
		first := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if status == http.StatusBadGateway && r.URL.Path == schedulerPath { // a proxy for that path alone
				w.WriteHeader(http.StatusBadRequest)
				return
			}
			w.Header().Set("Location", leader.URL+"/api/v1")
			w.WriteHeader(status)
		}))
		t.Cleanup(first.Close)
		d, err := New(Config{Master: first.URL, Framework: &mesos.FrameworkInfo{Name: "f"}, Credentials: credentials})
		if err != nil {
			t.Fatal(err)
		}
		all, err := mesosapi.Master{URL: first.URL, Call: d.readJSON}.FromList(t.Context(), "fw")
		d.stop()
		if all.Connected != (want == "listed") || (err == nil) != (want == "listed") ||
			errors.Is(err, mesosapi.ErrFrameworkHidden) != (want == "hidden") {
			t.Errorf("status %d gives %v and %v, want %s", status, all, err, want)
		}
	}
}

func TestAProgramKeepsItsOwnLabels(t *testing.T) {
	info := &mesos.FrameworkInfo{Labels: &mesos.Labels{Labels: []mesos.Label{{Key: "own"}}}}
	addLabels(info, []mesosapi.Label{{Key: "a", Value: "1"}, {Key: "b", Value: "2"}})
	if got := info.Labels.Format(); got != "own,a=1,b=2" {
		t.Errorf("the labels are %s", got)
	}
}

func TestTheGateOverrulesWhatTheHookHasFound(t *testing.T) {
	wrongMesos, rival := errors.New("another Mesos"), fmt.Errorf("%w: another owner", ErrGate)
	gate := func(context.Context) error { return wrongMesos }
	d, err := New(Config{Master: "127.0.0.1:1", Framework: &mesos.FrameworkInfo{Name: "f"}, Gate: gate})
	if err != nil {
		t.Fatal(err)
	}
	hook := func(context.Context, mesosapi.Master) ([]mesosapi.Label, error) { return nil, rival }
	if err := d.Run(mesosapi.WithHook(t.Context(), hook)); !errors.Is(err, wrongMesos) || errors.Is(err, rival) {
		t.Errorf("Run = %v, want only the gate's error", err)
	}
}

// statusScript is a master that answers its requests with these statuses. After the last one, it is silent.
type statusScript chan int

func (s statusScript) Dial(context.Context, string) (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		if _, err := http.ReadRequest(bufio.NewReader(server)); err != nil {
			return
		}
		if status, ok := <-s; ok {
			fmt.Fprintf(server, "HTTP/1.1 %d -\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}", status)
		}
		_, _ = io.Copy(io.Discard, server) // until the client hangs up
	}()
	return client, nil
}

func TestAPassingFailureDoesNotHideTheFrameworks(t *testing.T) {
	for name, tc := range map[string]struct {
		statuses []int // of the list and the scheduler API, in turn
		listed   bool
		took     time.Duration
	}{
		"an election ends":        {statuses: []int{503, 400, 200}, listed: true},
		"a rate limit":            {statuses: []int{429, 400, 200}, listed: true},
		"a proxy reconnects":      {statuses: []int{502, 400, 200}, listed: true},
		"a proxy times out":       {statuses: []int{504, 400, 200}, listed: true},
		"an election ends late":   {statuses: []int{503, 503, 503, 400}},
		"a proxy has no master":   {statuses: []int{504, 504}},
		"another election begins": {statuses: []int{503, 400, 503, 503}},
		"the master falls silent": {statuses: []int{503}, took: time.Second / 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			script := make(statusScript, 1+len(tc.statuses))
			script <- http.StatusBadRequest // the first ping
			for _, status := range tc.statuses {
				script <- status
			}
			close(script)
			d, err := New(Config{Master: "master:5050", Framework: &mesos.FrameworkInfo{Name: "f"}, Dialer: script})
			if err != nil {
				t.Fatal(err)
			}
			defer d.stop()
			began := time.Now()
			_, err = mesosapi.Master{URL: "http://master:5050", Call: d.readJSON}.FromDetails(t.Context(), "fw")
			took := time.Since(began)
			if (err == nil) != tc.listed {
				t.Errorf("%s: got the error %v, want one: %t", name, err, !tc.listed)
			}
			if errors.Is(err, mesosapi.ErrFrameworkHidden) || errors.Is(err, mesosapi.ErrUnanswered) {
				t.Errorf("%s: got the error %v, want that of an outage", name, err)
			}
			assert.Equal(t, name+": the time that it took", took, tc.took)
		})
	}
}

// slowMaster answers pings at once, unless it is silent, and requests for its frameworks with a status after a delay. With
// the status 0, it hangs up instead.
type slowMaster struct {
	delay     time.Duration
	status    int
	silent    bool
	blocks    bool // it is silent once it has been asked
	questions atomic.Int32
}

func (m *slowMaster) Dial(context.Context, string) (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		r, err := http.ReadRequest(bufio.NewReader(server))
		if err != nil || m.silent || (m.blocks && m.questions.Load() > 0) {
			_, _ = io.Copy(io.Discard, server) // until the client hangs up
			return
		}
		status := http.StatusBadRequest
		if r.URL.Path != schedulerPath {
			m.questions.Add(1)
			time.Sleep(m.delay)
			status = m.status
		}
		if status != 0 {
			fmt.Fprintf(server, "HTTP/1.1 %d -\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}", status)
		}
	}()
	return client, nil
}

func TestASlowMasterIsAskedOnceAndDoesNotCountAsRefusing(t *testing.T) {
	for name, tc := range map[string]struct {
		master    *slowMaster
		want      error
		questions int32
		took      time.Duration
	}{
		"it answers late":          {&slowMaster{delay: time.Minute, status: 200}, nil, 1, time.Minute},
		"it refuses late":          {&slowMaster{delay: time.Minute, status: 403}, mesosapi.ErrFrameworkHidden, 1, time.Minute},
		"a proxy times out":        {&slowMaster{delay: time.Second, status: 504}, mesosapi.ErrUnanswered, 2, 2 * time.Second},
		"a proxy limits the rate":  {&slowMaster{status: 429}, mesosapi.ErrUnanswered, 2, 0},
		"a proxy hangs up late":    {&slowMaster{delay: 5 * time.Second}, mesosapi.ErrUnanswered, 2, 10 * time.Second},
		"a proxy fails late":       {&slowMaster{delay: 5 * time.Second, status: 500}, mesosapi.ErrUnanswered, 2, 10 * time.Second},
		"it blocks while it lists": {&slowMaster{delay: time.Minute, status: 200, blocks: true}, nil, 1, time.Minute},
		"a proxy hangs up":         {&slowMaster{}, mesosapi.ErrFrameworkTemporarilyHidden, 2, 0},
		"it is silent":             {&slowMaster{silent: true}, context.DeadlineExceeded, 0, 10 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := assert.Must(New(Config{Master: "master:5050", Framework: &mesos.FrameworkInfo{Name: "f"}, Dialer: tc.master}))
			defer d.stop()
			began := time.Now()
			_, err := mesosapi.Master{URL: "http://master:5050", Call: d.readJSON}.FromDetails(t.Context(), "fw")
			assert.ErrorIs(t, name, err, tc.want)
			assert.Equal(t, name+": the number of questions", tc.master.questions.Load(), tc.questions)
			assert.Equal(t, name+": the time that it took", time.Since(began), tc.took)
		})
	}
}
