// Package loadgen measures how fast servers respond: Load sends requests from many
// clients, and Run does so with Spark's REST submission protocol, for `ha-dispatcher
// bench`. The project's own benchmarks (internal/test/bench) use the same loop for
// other systems.
package loadgen

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// Load describes how many requests to send, and how fast. It is independent of the protocol, which a Client provides.
type Load struct {
	Clients int // number of concurrent clients
	// The load ends after Count requests or after Duration, whichever comes first. 0
	// means no limit. Requests that are running at the end are completed.
	Count    int
	Duration time.Duration
	// Rate is the average number of requests per second across all clients. Requests are due at random times (a
	// Poisson process), however slowly the server responds, and latency is measured from the due time, so a server
	// that stalls cannot hide the requests that it kept waiting. 0 means that each client sends its next request
	// as soon as it has the response to the previous one.
	Rate float64
	Seed uint64 // for the random times
}

// Client sends requests, one at a time. Only one goroutine uses each Client.
type Client interface {
	// Send sends request n, counted from 1 across all clients, and waits for the response. It returns the request's
	// type, by which the results are grouped.
	Send(ctx context.Context, n int) (kind string, err error)
	// Close releases the client's connection. It is called after the last request.
	Close()
}

// Refused wraps the error of a request that was certainly not executed. After any other error, the request may have
// been executed.
type Refused struct{ error }

// Run sends the load, with one goroutine for each client. It calls connect for each client in turn, on the caller's
// goroutine. It returns the results by request type, and the elapsed time.
func (l Load) Run(ctx context.Context, connect func(i int) Client) (map[string]*Stats, time.Duration) {
	start := time.Now()
	nextDue := l.schedule(start)
	var sent atomic.Int64
	// Each client counts in a map of its own, so recording a result takes no lock.
	results := make([]map[string]*Stats, l.Clients)
	var clients sync.WaitGroup
	for i := range results {
		client, clientStats := connect(i), make(map[string]*Stats)
		results[i] = clientStats
		clients.Go(func() {
			defer client.Close()
			for {
				n, due := int(sent.Add(1)), nextDue()
				pastCount := l.Count > 0 && n > l.Count
				pastDuration := l.Duration > 0 && due.Sub(start) > l.Duration
				if pastCount || pastDuration || !sleepUntil(ctx, due) {
					return
				}
				kind, err := client.Send(ctx, n)
				if clientStats[kind] == nil {
					clientStats[kind] = &Stats{}
				}
				clientStats[kind].add(time.Since(due), err)
			}
		})
	}
	clients.Wait()
	elapsed := time.Since(start)
	all := make(map[string]*Stats)
	for _, clientStats := range results {
		for kind, s := range clientStats {
			if all[kind] == nil {
				all[kind] = &Stats{}
			}
			all[kind].merge(s)
		}
	}
	for _, s := range all {
		s.PerSecond = float64(s.OK) / elapsed.Seconds()
		s.Latency = latencyOf(s.latencies)
	}
	return all, elapsed
}

// schedule returns a function that yields the due time of each successive request, starting after the given time.
// All clients share the function. Without a rate, every request is due at once.
func (l Load) schedule(due time.Time) func() time.Time {
	if l.Rate == 0 {
		return time.Now
	}
	var mu sync.Mutex
	random := rand.New(rand.NewPCG(l.Seed, 1))
	return func() time.Time {
		mu.Lock()
		defer mu.Unlock()
		// The gaps of a Poisson process are exponentially distributed.
		due = due.Add(time.Duration(random.ExpFloat64() / l.Rate * float64(time.Second)))
		return due
	}
}

// sleepUntil waits until t or until ctx is done, and reports whether ctx is still live.
func sleepUntil(ctx context.Context, t time.Time) bool {
	if d := time.Until(t); d > 0 {
		retry.Sleep(ctx, d)
	}
	return ctx.Err() == nil
}
