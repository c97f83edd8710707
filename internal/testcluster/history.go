package testcluster

import "sync"

// history records what the clients were told about their submissions. The zero value is empty.
type history struct {
	mu    sync.Mutex
	byKey map[string]*keySummary // by the name of the driver
}

// keySummary combines what the clients know about the submissions with one key.
type keySummary struct {
	ids        map[string]bool // the driver IDs that were acknowledged
	unknown    int             // requests with an unknown outcome, each of which may have created a driver
	requests   int             // all requests, for the failure message
	idempotent bool            // a request had an idempotency key, so at most one driver may exist
}
