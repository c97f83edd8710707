package testcluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Record is one submission from its client's point of view.
type Record struct {
	Node string
	Submission
	Response
}

// History contains the observations of all clients.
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

// byKey combines what the clients know about one key.
type byKey struct {
	ids     map[string]bool // acknowledged
	unknown int
	asked   int // without an idempotency key, each may have created a driver
	keyed   bool
}

func (h *History) byKey() map[string]*byKey {
	out := make(map[string]*byKey)
	for _, r := range h.Records() {
		k := out[r.Key]
		if k == nil {
			k = &byKey{ids: make(map[string]bool)}
			out[r.Key] = k
		}
		k.asked++
		k.keyed = k.keyed || r.IdempotencyKey != ""
		switch r.Outcome {
		case Acked:
			k.ids[r.SubmissionID] = true
		case Unknown:
			k.unknown++
		}
	}
	return out
}

// CheckConsistent checks that all running nodes have byte-identical state, and that clients, state and journal agree.
func (c *Cluster) CheckConsistent() {
	c.t.Helper()
	c.Same()
	c.Try("the nodes to compare their states", func(ctx context.Context) error {
		v, err := c.Running()[0].Store().Verify(ctx)
		if slices.ContainsFunc(v.Members, func(m raftstore.MemberChecksum) bool { return m.Differs }) {
			c.t.Fatal("the nodes found a difference between equal states: ", v)
		}
		return err
	})
	c.Must(c.Check(c.Running()[0], false))
}

// Check compares what clients were told, n's replicated state and what really ran. Call it when no requests are in
// flight. overlaps allows two processes of one driver to run at the same time, for example after an agent was
// unreachable.
func (c *Cluster) Check(n *Node, overlaps bool) error {
	v := n.State().View()
	return errors.Join(c.checkSubmissions(v), checkRuns(v, c.Journal.Runs(), overlaps))
}

// checkSubmissions checks that no acknowledged submission is lost, that no
// refused one exists, and that repeated ones with an idempotency key exist
// once.
func (c *Cluster) checkSubmissions(v *fsm.View) error {
	var errs []error
	drivers := make(map[string][]*fsm.Driver)
	v.After(0, func(d *fsm.Driver) bool {
		drivers[d.Name] = append(drivers[d.Name], d)
		return true
	})
	for key, k := range c.History.byKey() {
		for id := range k.ids {
			if _, found := v.Driver(id); !found {
				errs = append(errs, fmt.Errorf("%s: acknowledged as %s, but lost", key, id))
			}
		}
		least, most := len(k.ids), len(k.ids)+k.unknown
		if k.keyed {
			most = min(most, 1)
		}
		if n := len(drivers[key]); n < least || n > most {
			errs = append(errs, fmt.Errorf("%s: %d drivers, of %d requests with %d ids acknowledged and %d outcomes unknown (keyed: %v)",
				key, n, k.asked, len(k.ids), k.unknown, k.keyed))
		}
	}
	return errors.Join(errs...)
}

// checkRuns checks that each attempt started at most once, that every process
// belongs to a committed attempt, and that finished drivers did run.
func checkRuns(v *fsm.View, runs []Run, overlaps bool) error {
	var errs []error
	starts := make(map[string]int)
	for _, r := range runs {
		starts[r.TaskID]++
		if r.Overlap && !overlaps {
			errs = append(errs, fmt.Errorf("%s (%s) started while another attempt was alive", r.TaskID, r.Key))
		}
		d, found := v.Driver(fsm.DriverOfTask(r.TaskID))
		if !found || d.Name != r.Key {
			errs = append(errs, fmt.Errorf("task %s (%s) ran, but belongs to no driver", r.TaskID, r.Key))
			continue
		}
		if !hasAttempt(d, r.TaskID) {
			errs = append(errs, fmt.Errorf("task %s ran without an intent", r.TaskID))
		}
	}
	for task, n := range starts {
		if n > 1 {
			errs = append(errs, fmt.Errorf("attempt %s was started %d times", task, n))
		}
	}
	v.Finished(func(d *fsm.Driver) bool {
		if d.State == fsm.DriverFinished && starts[d.Current().TaskID] != 1 {
			errs = append(errs, fmt.Errorf("%s is finished, but its process started %d times", d.ID, starts[d.Current().TaskID]))
		}
		return true
	})
	return errors.Join(errs...)
}

func hasAttempt(d *fsm.Driver, task string) bool {
	for _, a := range d.Attempts {
		if a.TaskID == task {
			return true
		}
	}
	return false
}
