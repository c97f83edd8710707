package rest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
)

// withoutLog is a real service that can only answer stale reads.
type withoutLog struct{ *dispatcher.Service }

func (withoutLog) Leader() string { return "n1" }

// poller stores a driver, and returns a function that polls its status.
func poller(t *testing.T, spec []byte) func() string {
	t.Helper()
	n := newNode()
	id := n.apply("", fsm.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "driver-", Cores: 1, MemMib: 1408, Spec: spec}).DriverId
	s := newServer(t, testConfig(), withoutLog{dispatcher.NewService(dispatcher.Config{}, nil, n.state)})
	r := httptest.NewRequest(http.MethodGet, "/v1/submissions/status/"+id+"?consistency=stale", nil)
	return func() string {
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		return fmt.Sprint(w.Code, w.Body)
	}
}

func TestPollsDoNotDecodeTheSubmission(t *testing.T) {
	const properties = 1000
	for master, want := range map[string]string{"spark://h:6066": `"SUBMITTED"`, "mesos://h:7077": `"QUEUED"`} {
		var d launch.Description
		for i := range properties {
			d.Properties = append(d.Properties, launch.KV{Key: fmt.Sprint("spark.a", i), Value: "spark://"})
		}
		d.Properties = append(d.Properties, launch.KV{Key: "spark.master", Value: master})
		spec, err := dispatcher.EncodeSpec(&d)
		if err != nil {
			t.Fatal(err)
		}
		poll, reply := poller(t, spec), ""
		if n := testing.AllocsPerRun(5, func() { reply = poll() }); n > properties/2 || !strings.Contains(reply, want) {
			t.Errorf("%s: got %v allocations for %s, want at most %d for %s", master, n, reply, properties/2, want)
		}
	}
}

func TestPollsOfADamagedSubmissionFail(t *testing.T) {
	if reply := poller(t, []byte{0xff})(); !strings.HasPrefix(reply, "500 ") {
		t.Errorf("got %q, want status 500", reply)
	}
}
