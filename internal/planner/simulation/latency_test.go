package simulation

import (
	"context"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	engine "github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

// A lane is the instants at which one goroutine acts: those with this remainder after division by lanes. Virtual time
// only advances when all goroutines wait, so those in different lanes never run at once, and the seed fixes their order.
type lane int64

const lanes = 4000 // divides a millisecond, so that timers keep a goroutine in its lane

// Lane 0 is the test's own.
const (
	masterLane lane = iota + 1
	leaderLane
	planLane
	roundLane
	firstJobLane // each job has one for its application, and one for its driver
)

// driverLane returns the lane of a job's fine-grained driver.
func (j *job) driverLane() lane { return firstJobLane + 2*lane(j.number) + 1 }

var leadersLanes = map[string]lane{"dispatcher": leaderLane, "plans": planLane, "rounds": roundLane}

// laneOf returns the lane of one of the leader's goroutines.
func laneOf(who string) lane {
	if l, found := leadersLanes[who]; found {
		return l
	}
	return firstJobLane + 2*lane(number(strings.TrimPrefix(who, "job")))
}

// pace moves a goroutine of the leader into its lane, once something has woken it.
func (c *cluster) pace(ctx context.Context, who string) { c.await(ctx, laneOf(who), time.Millisecond) }

// pacedMesos keeps a framework's session in its lane.
type pacedMesos struct {
	*fake.Mesos
	c *cluster
}

var _ engine.Pacer = pacedMesos{}

func (m pacedMesos) Pace(ctx context.Context) { m.c.pace(ctx, m.Framework.Name) }

// Run ends the subscription in a lane of its own, counted from the last one. If it ended at the instant of TEARDOWN,
// Go's scheduler would decide whether the session takes another step, which can wake other sessions.
func (m pacedMesos) Run(ctx context.Context) error {
	defer m.c.await(ctx, lanes-laneOf(m.Framework.Name), time.Millisecond)
	return m.Mesos.Run(ctx)
}

// await waits for up to about most, until an instant in a lane. That depends only on the seed, the lane and the time.
// In a cluster without latency, it returns at once.
func (c *cluster) await(ctx context.Context, l lane, most time.Duration) {
	if c.latency == 0 {
		return
	}
	now := time.Now().UnixNano()
	random := rand.New(rand.NewPCG(c.seed*lanes+uint64(l), uint64(now)))
	then := (now+random.Int64N(int64(most)))/lanes*lanes + lanes + int64(l)
	retry.Sleep(ctx, time.Duration(then-now))
}

// slowMaster answers in the master's lane.
type slowMaster struct{ c *cluster }

func (m slowMaster) RoundTrip(r *http.Request) (*http.Response, error) {
	m.c.await(r.Context(), masterLane, time.Millisecond)
	return m.c.RoundTrip(r)
}

// slowLog delays the leader's own commands, so that others decide while a launch is not committed yet, or while its
// author has not heard that it is. The requests of users take no time, which keeps the ticks regular.
type slowLog struct {
	*fake.Log
	c *cluster
}

func (l slowLog) ProposeLocal(ctx context.Context, data []byte) ([]byte, error) {
	callers := lane(time.Now().UnixNano() % lanes)
	l.c.await(ctx, callers, l.c.latency)
	defer l.c.await(ctx, callers, l.c.latency)
	return l.Log.ProposeLocal(ctx, data)
}
