// Package loadgen measures how fast servers respond: Load sends requests from many
// clients, and Run does so with Spark's REST submission protocol, for `ha-dispatcher
// bench`. The project's own benchmarks (internal/test/bench) use the same loop for
// other systems.
package loadgen

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Load says how many requests to send, and how fast.
type Load struct {
	Clients int
	// The load ends after Count requests or after Duration, whichever comes first. 0
	// means no limit. Requests that are running at the end are completed.
	Count    int
	Duration time.Duration
	// Rate is the average number of requests per second across all clients. Requests are due at random times (a
	// Poisson process), however slowly the server responds, and latency is measured from the due time, so a server
	// that stalls cannot hide the requests that it kept waiting. 0 means that each client sends its next request
	// as soon as the previous one is answered.
	Rate float64
	Seed uint64 // for the random times
}

// Client sends requests, one at a time.
type Client interface {
	// Send sends request n, counted from 1 across all clients, and waits for the response. It returns the
	// request's type.
	Send(ctx context.Context, n int) (kind string, err error)
	Close()
}

// Refused wraps the error for a request that was not executed. After any other error, it may have been.
type Refused struct{ error }

// Run sends the load through the clients that connect returns. It returns the results by request type, and the
// elapsed time.
func (l Load) Run(ctx context.Context, connect func(i int) Client) (map[string]*Stats, time.Duration) {
	began := time.Now()
	due := l.schedule(began)
	var sent atomic.Int64
	results := make([]map[string]*Stats, l.Clients)
	var clients sync.WaitGroup
	for i := range results {
		client, mine := connect(i), make(map[string]*Stats)
		results[i] = mine
		clients.Go(func() {
			defer client.Close()
			for {
				n, at := int(sent.Add(1)), due()
				if l.Count > 0 && n > l.Count || l.Duration > 0 && at.Sub(began) > l.Duration || !sleepUntil(ctx, at) {
					return
				}
				kind, err := client.Send(ctx, n)
				if mine[kind] == nil {
					mine[kind] = &Stats{}
				}
				mine[kind].add(time.Since(at), err)
			}
		})
	}
	clients.Wait()
	took := time.Since(began)
	all := make(map[string]*Stats)
	for _, one := range results {
		for kind, s := range one {
			if all[kind] == nil {
				all[kind] = &Stats{}
			}
			all[kind].merge(s)
		}
	}
	for _, s := range all {
		s.PerSecond, s.Latency = float64(s.OK)/took.Seconds(), latencyOf(s.took)
	}
	return all, took
}

// schedule returns a function that yields the due time of each successive request.
func (l Load) schedule(next time.Time) func() time.Time {
	if l.Rate == 0 {
		return time.Now
	}
	var mu sync.Mutex
	random := rand.New(rand.NewPCG(l.Seed, 1))
	return func() time.Time {
		mu.Lock()
		defer mu.Unlock()
		next = next.Add(time.Duration(random.ExpFloat64() / l.Rate * float64(time.Second)))
		return next
	}
}

func sleepUntil(ctx context.Context, t time.Time) bool {
	if d := time.Until(t); d > 0 {
		select {
		case <-ctx.Done():
		case <-time.After(d):
		}
	}
	return ctx.Err() == nil
}

// Stats covers all requests of one type.
type Stats struct {
	// OK counts successful responses: acknowledged submissions and reported
	// statuses, without NOT_FOUND.
	OK int `json:"ok"`
	// Refused counts requests that were not executed.
	Refused int `json:"refused"`
	// Unknown counts requests that may have been executed: the connection broke, or
	// the server said so.
	Unknown    int     `json:"unknown"`
	PerSecond  float64 `json:"perSecond"` // successful requests only
	Latency    Latency `json:"latencyMs"` // successful requests only
	FirstError string  `json:"firstError,omitempty"`

	took []time.Duration // successful requests only
}

// Latency is in milliseconds.
type Latency struct {
	Mean float64 `json:"mean"`
	P50  float64 `json:"p50"`
	P90  float64 `json:"p90"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p999"`
	Max  float64 `json:"max"`
}

func (s *Stats) add(took time.Duration, err error) {
	if err == nil {
		s.OK++
		s.took = append(s.took, took)
		return
	}
	if errors.As(err, new(Refused)) {
		s.Refused++
	} else {
		s.Unknown++
	}
	if s.FirstError == "" {
		s.FirstError = err.Error()
	}
}

func (s *Stats) merge(o *Stats) {
	s.OK, s.Refused, s.Unknown = s.OK+o.OK, s.Refused+o.Refused, s.Unknown+o.Unknown
	s.took = append(s.took, o.took...)
	if s.FirstError == "" {
		s.FirstError = o.FirstError
	}
}

func latencyOf(took []time.Duration) Latency {
	if len(took) == 0 {
		return Latency{}
	}
	slices.Sort(took)
	ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	// The nearest rank, so the result is an actual sample.
	rank := func(p float64) float64 { return ms(took[min(len(took)-1, int(p*float64(len(took))))]) }
	var sum time.Duration
	for _, d := range took {
		sum += d
	}
	return Latency{
		Mean: ms(sum / time.Duration(len(took))), P50: rank(0.5), P90: rank(0.9), P99: rank(0.99),
		P999: rank(0.999), Max: ms(took[len(took)-1]),
	}
}
