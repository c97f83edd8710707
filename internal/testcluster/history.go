package testcluster

import (
	"sync"
)

// Record is one submission from its client's point of view.
type Record struct {
	Node string // the ID of the node that got the request
	Submission
	Response
}

// History records every submission that the clients have made, with its response. It is safe for concurrent use.
type History struct {
	mu      sync.Mutex
	records []Record
}

func (h *History) add(r Record) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.records = append(h.records, r)
}

// Records returns the submissions so far, in the order of their responses.
func (h *History) Records() []Record {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]Record(nil), h.records...)
}

// keySummary combines what the clients know about the submissions with one Submission.Key.
type keySummary struct {
	ids        map[string]bool // the driver IDs that were acknowledged
	unknown    int             // requests with an unknown outcome, each of which may have created a driver
	requests   int             // all requests, for the failure message
	idempotent bool            // a request had an idempotency key, so at most one driver may exist
}

// byKey summarizes the records by their Submission.Key.
func (h *History) byKey() map[string]*keySummary {
	out := make(map[string]*keySummary)
	for _, r := range h.Records() {
		summary := out[r.Key]
		if summary == nil {
			summary = &keySummary{ids: make(map[string]bool)}
			out[r.Key] = summary
		}
		summary.requests++
		summary.idempotent = summary.idempotent || r.IdempotencyKey != ""
		switch r.Outcome {
		case Acked:
			summary.ids[r.SubmissionID] = true
		case Unknown:
			summary.unknown++
		}
	}
	return out
}
