package node_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/loadgen"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/logging"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// submitter starts a node, and returns a function that submits a driver that is too large to be launched.
func submitter(t *testing.T, name, driverMaster string) func() {
	cfg := single(t)
	cfg.Backends = true
	cfg.Logger = slog.New(logging.NewHandler(io.Discard, slog.LevelInfo, false))
	cfg.Spark = sparkconf.New(map[string]string{"spark.mesos.maxDrivers": "1000000", "spark.mesos.dispatcher.driverMaster": driverMaster})
	localmesos.ForTest(t, localmesos.Options{Addr: cfg.Master})
	n := start(t, cfg)
	testutil.WaitUntil(t, "ready", func() bool {
		status, _ := get(t, n.WebURL()+"/readyz")
		return status == http.StatusOK
	})
	addr := strings.TrimPrefix(n.RESTURL(), "http://")
	conn, err := net.Dial("tcp", addr)
	assert.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	var job api.CreateRequest
	assert.NoError(t, json.Unmarshal(assert.Must(loadgen.UsualSubmission()), &job))
	job.SparkProperties["spark.app.name"], job.SparkProperties["spark.driver.cores"] = name, "1000"
	body := assert.Must(json.Marshal(job))
	request := fmt.Appendf(nil, "POST /v1/submissions/create HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", addr, len(body), body)
	replies := bufio.NewReader(conn)
	return func() { // unlike net/http's client, this doesn't allocate
		_, err := conn.Write(request)
		assert.NoError(t, err)
		reply, err := replies.ReadSlice('}')
		if err != nil || !bytes.Contains(reply, []byte(`"success" : true`)) {
			t.Fatalf("got %s, %v, want success", reply, err)
		}
	}
}

// TestASubmissionStaysWithinItsAllocationBudget counts everything that a node allocates for a submission, from HTTP through Raft to
// Apply and the leader's readers of the feed. Each submission has a log entry of its own.
func TestASubmissionStaysWithinItsAllocationBudget(t *testing.T) {
	for _, c := range []struct {
		name, master string
		most         uint64
	}{
		{"job", "local[1]", 405 + raceAllocations},
		{"nightly-report", "spark+mesos://", 490 + raceAllocations},
	} {
		t.Run(c.name, func(t *testing.T) {
			submit, counts := submitter(t, c.name, c.master), make([]uint64, 200)
			for i := range counts {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				submit()
				runtime.ReadMemStats(&after)
				counts[i] = after.Mallocs - before.Mallocs
			}
			// Timers, and readers whose views make Apply copy parts of the trees, add up to ten allocations, depending on how the
			// goroutines are scheduled. An average would therefore measure the machine's load. The minimum varies by three.
			fewest := slices.Min(counts)
			if t.Logf("%d allocations", fewest); fewest > c.most {
				t.Errorf("a submission allocates %d times, more than %d; find the cause with -memprofile and -memprofilerate=1", fewest, c.most)
			}
		})
	}
}
