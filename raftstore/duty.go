package raftstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

// Duties keep leadership on a node that can do the leader's work. This file has the node's own registry of duties, and the
// handovers that it causes. eligibility.go runs the duties' checks, and handover.go transfers leadership.

const (
	// resignedCheckInterval is how often a leader that has resigned from a duty looks for a successor.
	resignedCheckInterval = time.Second
	// maxConcurrentChecks limits the concurrent calls of Duty.Able or Duty.Fit within one check of eligibility.
	maxConcurrentChecks = 16
)

// Duty is work that only the leader does, and that not every node may be set up for. Each backend of package backend
// adds one. Its functions may be called concurrently.
type Duty struct {
	// Name identifies the duty on all nodes.
	Name string
	// Able returns nil if this node could do the work now. It applies in addition to Config.Able. Optional.
	Able func(context.Context) error
	// Done reports whether the work has ended for good, so that no node needs to do it. Optional.
	Done func() bool
	// Stuck is called whenever this node has resigned from the duty, but finds no node to hand over to. Optional.
	Stuck func(why error)
	// Yielded returns an error while the cluster leaves the work to a copy of itself, until Reinstate is called. It must not
	// block. The error shows in Member.CannotLead, and stops automatic backups. Both are optional.
	Yielded   func() error
	Reinstate func(context.Context) error
	// Unconfirmed returns an error while the cluster cannot tell whether a copy of itself has the work, until Reinstate is
	// called. It must not block. The error shows in Member.Warning. Optional.
	Unconfirmed func() error
	// Fit is like Able, but also counts for health; see Config.Fit. Optional.
	Fit func(context.Context) error
	// Settings are like Config.Settings, but are only compared among the nodes that have this duty. Optional.
	Settings map[string]string
}

// done reports whether the duty has ended for good.
func (d *Duty) done() bool { return d.Done != nil && d.Done() }

// AddDuty declares that this node does some work whenever it leads, until resign is called. From then on, it hands
// leadership to a voter that can do this duty and all of this node's other duties, also if it is elected later. That
// ends when the duty is done, or when one of the same name is added.
func (s *Store) AddDuty(d Duty) (resign func()) {
	s.duties.set(&d, dutyHeld)
	return sync.OnceFunc(func() {
		s.duties.set(&d, dutyResigned)
		if _, resigned := s.duties.pruneAndList(); len(resigned) == 0 || !s.node.Gate.Enter() {
			return
		}
		defer s.node.Gate.Leave()
		s.duties.watchOnce.Do(func() { s.node.Background.Go(s.succession.watchResigned) })
	})
}

// HandOverDuties is like HandOver, but only chooses a voter that confirms that it can do all of this node's duties.
// Nodes of releases without AddDuty never do.
func (s *Store) HandOverDuties(ctx context.Context) error {
	return s.succession.handOverFor(ctx, programAsks, s.duties.names())
}

// Yielded returns an error if the cluster leaves one of this node's duties to a copy of itself; see Duty.Yielded.
func (s *Store) Yielded() error {
	_, reasons := s.duties.yielded()
	return errors.Join(reasons...)
}

// Reinstate takes back the duties that Yielded reports, and confirms those that are Duty.Unconfirmed. A backend then kills the
// tasks that only the other cluster knows, so call it only when an operator says so. It does not wait until the work has resumed.
// As after Revive, no earlier recovery can stop the cluster any more.
func (s *Store) Reinstate(ctx context.Context) error {
	if _, err := s.Linearize(ctx); err != nil {
		return err
	}
	yielded, _ := s.duties.yielded()
	unconfirmed, _ := s.duties.unconfirmed()
	for _, d := range slices.Concat(yielded, unconfirmed) {
		if d.Reinstate == nil {
			return fmt.Errorf("raftstore: %s cannot be reinstated; set Duty.Reinstate", d.Name)
		}
		if err := d.Reinstate(ctx); err != nil {
			return fmt.Errorf("%s: %w", d.Name, err)
		}
	}
	s.membership.Reinstate()
	return nil
}

// watchResigned tries to hand over whenever this node leads although it has resigned from a duty. It starts with the first
// resignation, and runs until the node closes. Each successor does more duties than this node, so leadership cannot go
// around in circles.
func (su *succession) watchResigned() {
	for ctx := su.node.Gate.Ctx; retry.Sleep(ctx, resignedCheckInterval); {
		_, resigned := su.duties.pruneAndList()
		for _, d := range resigned {
			err := su.handOverFor(ctx, dutyEnded, append(su.duties.names(), d.Name))
			if errors.Is(err, ErrNoneAble) && ctx.Err() == nil && d.Stuck != nil {
				d.Stuck(err)
			}
		}
	}
}

// duties is the registry of the duties that were passed to AddDuty. It never calls a function of a Duty with mu held,
// because those belong to the user's program.
type duties struct {
	watchOnce sync.Once // starts watchResigned

	mu      sync.Mutex     // guards held and summary
	held    map[*Duty]bool // false for a duty from which this node has resigned
	summary *heldDuties    // cached by current; nil after a change
}

// heldDuties summarizes the duties from which this node has not resigned, in the order of their names. It is immutable, so
// comparing pointers tells whether the duties have changed.
type heldDuties struct {
	names    []string
	settings []peerrpc.Setting
	watched  []*Duty // the duties with Fit, Yielded or Unconfirmed; the others are checked only for a handover
	hasFit   bool    // at least one has Fit
}

// These name the argument held of duties.set.
const (
	dutyHeld     = true
	dutyResigned = false
)

// set adds a duty or, if held is false, records that this node has resigned from it.
func (ds *duties) set(d *Duty, held bool) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if ds.held == nil {
		ds.held = make(map[*Duty]bool)
	}
	ds.held[d] = held
	ds.summary = nil
}

// current returns the summary of the held duties. It returns the same pointer until they change.
func (ds *duties) current() *heldDuties {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if ds.summary != nil {
		return ds.summary
	}
	byName := make(map[string]*Duty)
	for d, holds := range ds.held {
		if holds {
			byName[d.Name] = d
		}
	}
	h := &heldDuties{names: slices.Sorted(maps.Keys(byName))}
	for _, name := range h.names {
		d := byName[name]
		h.settings = append(h.settings, hashSettings(name, d.Settings)...)
		h.hasFit = h.hasFit || d.Fit != nil
		if d.Fit != nil || d.Yielded != nil || d.Unconfirmed != nil {
			h.watched = append(h.watched, d)
		}
	}
	ds.summary = h
	return h
}

// unfinished returns the watched duties that are not done.
func (h *heldDuties) unfinished() []*Duty {
	return slices.DeleteFunc(slices.Clone(h.watched), (*Duty).done)
}

// pruneAndList returns the held and the resigned duties that are not done, by name. It also forgets each resigned duty
// that is done, or that a held one of the same name has replaced.
func (ds *duties) pruneAndList() (held, resigned map[string]*Duty) {
	ds.mu.Lock()
	all := maps.Clone(ds.held)
	ds.mu.Unlock()
	held, resigned = make(map[string]*Duty), make(map[string]*Duty)
	for d, holds := range all {
		if holds && !d.done() {
			held[d.Name] = d
		}
	}
	for d, holds := range all {
		switch {
		case holds:
		case d.done() || held[d.Name] != nil:
			ds.mu.Lock()
			delete(ds.held, d)
			ds.mu.Unlock()
		default:
			resigned[d.Name] = d
		}
	}
	return held, resigned
}

// names returns the sorted names of the duties that a successor has to take over.
func (ds *duties) names() []string {
	held, _ := ds.pruneAndList()
	return slices.Sorted(maps.Keys(held))
}

// check returns nil if this node holds all the named duties, and Able and Fit succeed for each.
func (ds *duties) check(ctx context.Context, names []string) error {
	held, _ := ds.pruneAndList()
	for _, name := range names {
		if held[name] == nil {
			return fmt.Errorf("it does not run %s", name)
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentChecks)
	for _, name := range names {
		g.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return firstError(ctx, held[name].Able, held[name].Fit)
		})
	}
	return g.Wait()
}

// yielded returns the duties that the cluster leaves to a copy of itself, and the reason for each.
func (ds *duties) yielded() ([]*Duty, []error) {
	return ds.failing(func(d *Duty) func() error { return d.Yielded })
}

// unconfirmed returns the duties that a copy of the cluster may have, and the reason for each.
func (ds *duties) unconfirmed() ([]*Duty, []error) {
	return ds.failing(func(d *Duty) func() error { return d.Unconfirmed })
}

// failing returns the unfinished duties whose optional check returns an error, and those errors.
func (ds *duties) failing(checkOf func(*Duty) func() error) (failing []*Duty, reasons []error) {
	for _, d := range ds.current().watched {
		check := checkOf(d)
		if check == nil {
			continue
		}
		if err := check(); err != nil && !d.done() {
			failing = append(failing, d)
			reasons = append(reasons, fmt.Errorf("%s: %w", d.Name, err))
		}
	}
	return failing, reasons
}

// firstError calls the checks that are not nil in order, and returns the first error.
func firstError(ctx context.Context, checks ...func(context.Context) error) (err error) {
	defer errs.CatchPanic(&err, "a check") // it may read whatever clients have put into the state
	for _, check := range checks {
		if check == nil {
			continue
		}
		if err := check(ctx); err != nil {
			return err
		}
	}
	return nil
}
