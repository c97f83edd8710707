package backend

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(executorEnv); dir != "" {
		os.Exit(runExecutor(dir))
	}
	goleak.VerifyTestMain(m, testutil.IgnoreClosing)
}

const (
	waitTimeout = time.Minute
	execMem     = 1408.0 // 1 GiB and its overhead
	unset       = framework.DefaultRefusal
)

// suite is an application on a fake Mesos, as upstream's tests have it.
type suite struct {
	*Coarse
	t     testing.TB
	mesos *fake.Mesos
}

func props(pairs ...string) map[string]string {
	m := map[string]string{"spark.driver.host": "dhost", "spark.driver.port": "34041"}
	for i := 0; i < len(pairs); i += 2 {
		m[pairs[i]] = pairs[i+1]
	}
	return m
}

// pairs reads properties, written as "key=value key=value", for props.
func pairs(conf string) []string {
	return strings.FieldsFunc(conf, func(r rune) bool { return r == ' ' || r == '=' })
}

func newSuite(t testing.TB, pairs ...string) *suite {
	t.Helper()
	return suiteWith(t, nil, pairs...)
}

func suiteWith(t testing.TB, change func(*Config), pairs ...string) *suite {
	t.Helper()
	s := &suite{t: t}
	var err error
	s.Coarse, err = New(s.config(change, pairs))
	s.do(err)
	s.begin(s.Coarse)
	return s
}

func (s *suite) config(change func(*Config), pairs []string) Config {
	state := fsm.New()
	cfg := Config{
		AppID: "app", State: state, Log: &fake.Log{State: state}, Logger: testLogger(), NewMesos: s.newMesos,
		Context: Context{AppName: "test-mesos-dynamic-alloc", SparkHome: "/path", WebUIURL: "http://webui", User: "u", Conf: props(pairs...)},
	}
	if change != nil {
		change(&cfg)
	}
	return cfg
}

// begin starts an application, which ends with the test.
func (s *suite) begin(app interface {
	Start(context.Context) error
	Close()
}) {
	s.t.Helper()
	s.t.Cleanup(app.Close)
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	s.do(app.Start(ctx))
}

// newMesos subscribes at once.
func (s *suite) newMesos(f scheduler.Framework, gate func(context.Context) error) (Mesos, error) {
	s.mesos = fake.NewMesos(f, gate)
	s.mesos.Subscribe()
	return s.mesos, nil
}

func testLogger() *slog.Logger {
	if os.Getenv("BACKEND_LOG") != "" {
		return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	return slog.New(slog.DiscardHandler)
}

// offerOf is upstream's helper: offer id oN, agent sN, host hostsN.
func offerOf(n string, mem, cpus float64, more ...mesos.Resource) mesos.Offer {
	return mesos.Offer{
		ID: mesos.OfferID{Value: "o" + n}, AgentID: mesos.AgentID{Value: "s" + n}, Hostname: "hosts" + n,
		Resources: append([]mesos.Resource{
			mesosutil.NewScalarResource("mem", mem, "", nil), mesosutil.NewScalarResource("cpus", cpus, "", nil),
		}, more...),
	}
}

func gpusOf(n float64) mesos.Resource { return mesosutil.NewScalarResource("gpus", n, "", nil) }

func portsOf(begin, end uint64) mesos.Resource {
	return mesos.Resource{Name: "ports", Type: new(mesos.RANGES), Ranges: &mesos.Value_Ranges{Range: []mesos.Value_Range{{Begin: begin, End: end}}}}
}

func (s *suite) offer(offers ...mesos.Offer) { s.mesos.Offer(offers...) }

// answer waits until an offer is used or declined.
func (s *suite) answer(offer string) (c fake.Call) {
	s.t.Helper()
	testutil.WaitUntil(s.t, "the answer to "+offer, func() bool {
		for _, c = range append(s.mesos.Calls("ACCEPT"), s.mesos.Calls("DECLINE")...) {
			if slices.Contains(c.Offers, offer) || c.Name == "DECLINE" && slices.Contains(c.IDs, offer) {
				return true
			}
		}
		return false
	})
	return c
}

// launched waits for the tasks launched on an offer.
func (s *suite) launched(offer string) (tasks []mesos.TaskInfo) {
	s.t.Helper()
	c := s.answer(offer)
	if c.Name != "ACCEPT" {
		s.t.Fatalf("%s was declined", offer)
	}
	return c.Tasks
}

// refused waits until an offer is declined and returns for how long.
func (s *suite) refused(offer string) time.Duration {
	s.t.Helper()
	c := s.answer(offer)
	if c.Name != "DECLINE" {
		s.t.Fatalf("%s was used", offer)
	}
	return c.Refuse
}

// called waits until Mesos has had n calls with this name.
func (s *suite) called(name string, n int) {
	s.t.Helper()
	testutil.WaitUntil(s.t, fmt.Sprint(n, " calls of ", name), func() bool { return len(s.mesos.Calls(name)) >= n })
}

func (s *suite) in(task string, state fsm.ExecutorState) {
	s.t.Helper()
	testutil.WaitUntil(s.t, task+" to be "+string(state), func() bool {
		e, found := s.cfg.State.Executor("app", task)
		return found && e.State == state
	})
}

func (s *suite) do(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func sum(t mesos.TaskInfo, name string) float64 { return mesosutil.ScalarSum(t.Resources, name) }

func variable(c *mesos.CommandInfo, name string) (string, bool) {
	for _, v := range c.Environment.Variables {
		if v.Name == name {
			return v.GetValue(), true
		}
	}
	return "", false
}

func commandOf(t mesos.TaskInfo) string { return strings.TrimSpace(t.Command.GetValue()) }
