package loadgen

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// Verification reports what happened to acknowledged submissions.
type Verification struct {
	// Acknowledged is the number of IDs that were passed to Verify. It is the sum of the other four counts.
	Acknowledged int `json:"acknowledged"`
	// Known counts the IDs that a server knows.
	Known int `json:"known"`
	// Lost counts the IDs reported as NOT_FOUND.
	Lost int `json:"lost"`
	// Failed counts the IDs without a response.
	Failed int `json:"failed"`
	// Duplicates counts the submissions that got the ID of an earlier one.
	Duplicates int `json:"duplicates"`
	// States counts the known drivers by state.
	States map[string]int `json:"states"`
}

// MayBeForgotten reports whether the lost drivers may only have dropped out of the server's history. A server forgets
// finished drivers only in favor of other finished ones, so in that case some of the known drivers have ended.
func (v *Verification) MayBeForgotten() bool {
	return v.Lost > 0 && v.States["FINISHED"]+v.States["FAILED"]+v.States["KILLED"]+v.States["ERROR"] > 0
}

// Verify checks that the servers of cfg still know every acknowledged submission in ids. If a server retains fewer
// finished drivers than were submitted, it legitimately forgets some: see spark.mesos.retainedDrivers.
func Verify(ctx context.Context, cfg Config, ids []string) (*Verification, error) {
	// Only the connection settings matter here. Replace the mode and the load with ones that pass validation.
	cfg.Mode, cfg.Load = Submit, Load{Clients: 8, Count: 1}
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	v := &Verification{Acknowledged: len(ids), States: make(map[string]int)}
	ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	v.Duplicates = v.Acknowledged - len(ids)
	if len(ids) > 0 {
		var mu sync.Mutex
		Load{Clients: cfg.Clients, Count: len(ids)}.Run(ctx, func(i int) Client { return &verifier{cfg.newClient(i), ids, &mu, v} })
	}
	v.Failed = len(ids) - v.Known - v.Lost // including those that were not queried before ctx was done
	return v, nil
}

// verifier is the Client of Verify. Request n asks for the status of ids[n-1].
type verifier struct {
	*client
	ids    []string
	mu     *sync.Mutex // guards result; all verifiers share both
	result *Verification
}

// Send implements Client.
func (v *verifier) Send(ctx context.Context, n int) (string, error) {
	r, err := v.queryWithRetries(ctx, v.ids[n-1])
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case err != nil: // Verify counts it as failed
	case r.DriverState == "NOT_FOUND":
		v.result.Lost++
	default:
		v.result.Known++
		v.result.States[r.state()]++
	}
	return "", err
}

// queryWithRetries asks for the status of a submission up to 20 times, with growing pauses. A server that has no leader
// yet fails the query, but has not lost anything.
func (c *client) queryWithRetries(ctx context.Context, id string) (r response, err error) {
	for attempt := range 20 {
		if r, err = c.status(ctx, id); err == nil || !sleepUntil(ctx, time.Now().Add(time.Duration(attempt+1)*10*time.Millisecond)) {
			break
		}
	}
	return r, errors.Join(err, ctx.Err())
}
