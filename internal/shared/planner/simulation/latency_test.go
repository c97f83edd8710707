package simulation

import (
	"context"
	"hash/fnv"
	"math/rand/v2"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

// lag waits for up to the cluster's latency. How long depends only on the seed, the time and who waits, and not on
// the order of the callers.
func (c *cluster) lag(ctx context.Context, who string) {
	if c.latency == 0 {
		return
	}
	name := fnv.New64a()
	_, _ = name.Write([]byte(who))
	random := rand.New(rand.NewPCG(c.seed^name.Sum64(), uint64(time.Now().UnixNano())))
	retry.Sleep(ctx, time.Duration(1+random.Int64N(int64(c.latency))))
}

// slowLog delays the leader's own commands, so that others decide while a launch is not committed yet, or while its
// author has not heard that it is. The requests of users take no time, which keeps the ticks regular.
type slowLog struct {
	*fake.Log
	c   *cluster
	who string
}

func (l slowLog) ProposeLocal(ctx context.Context, data []byte) ([]byte, error) {
	l.c.lag(ctx, l.who)
	defer l.c.lag(ctx, l.who)
	return l.Log.ProposeLocal(ctx, data)
}
