package zkmigrate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// ErrNeverRegistered means that the dispatcher never had a framework, so there
// is nothing to take over from Mesos.
var ErrNeverRegistered = errors.New("the dispatcher never registered with Mesos: there is no framework id")

// Plan is what to import.
type Plan struct {
	FrameworkID string
	// Drivers are in import order, which is by submission time, the order in which the old dispatcher would launch
	// them.
	Drivers []api.ImportDriver
	// Quarantine contains the nodes that cannot be decoded.
	Quarantine []Quarantined
	// Notes describe contradictions in the tree.
	Notes []string

	paths map[string][]string // of each driver's nodes, starting with the one that counts
}

// Quarantined is a driver that cannot be taken over.
type Quarantined struct {
	ID     string `json:"id"`
	Path   string `json:"path"`
	Reason string `json:"reason"`
	// Data is the content of the node, if it cannot be decoded.
	Data []byte `json:"data,omitempty"`
	// Driver is the decoded driver, if possible; it can be submitted again.
	Driver *api.ImportDriver `json:"driver,omitempty"`
}

// MakePlan decodes a tree. It returns ErrNeverRegistered, or an error if the
// framework id cannot be read; drivers that cannot be read are quarantined.
func MakePlan(t *Tree) (*Plan, error) {
	if len(t.FrameworkID.Data) == 0 {
		return nil, ErrNeverRegistered
	}
	id, err := frameworkID(t.FrameworkID.Data)
	if err != nil {
		return nil, fmt.Errorf("the framework id in %s cannot be read: %w", t.FrameworkID.Path, err)
	}
	p := &Plan{FrameworkID: id, paths: make(map[string][]string)}
	taken := make(map[string]string)
	// A crash between two writes leaves a driver in two lists. The list that says that it may have run takes
	// precedence, because a driver must not run twice.
	for _, part := range []struct {
		nodes  []Node
		decode func(Node) (api.ImportDriver, error)
		name   string
	}{
		{t.Launched, decodeLaunched, dirLaunched},
		{t.Retrying, decodeRetrying, dirRetry},
		{t.Queued, decodeQueued, dirQueue},
	} {
		for _, n := range part.nodes {
			p.paths[n.ID] = append(p.paths[n.ID], n.Path)
			if where, twice := taken[n.ID]; twice {
				p.Notes = append(p.Notes, fmt.Sprintf("%s is in both %s and %s; using the first", n.ID, where, part.name))
				continue
			}
			taken[n.ID] = part.name
			d, err := part.decode(n)
			if err != nil {
				p.Quarantine = append(p.Quarantine, Quarantined{ID: n.ID, Path: n.Path, Reason: "the node cannot be read: " + err.Error(), Data: n.Data})
				continue
			}
			p.Drivers = append(p.Drivers, d)
		}
	}
	slices.SortStableFunc(p.Drivers, func(a, b api.ImportDriver) int {
		return cmp.Or(cmp.Compare(a.SubmittedMs, b.SubmittedMs), cmp.Compare(a.ID, b.ID))
	})
	return p, nil
}

// without returns the plan without the quarantined drivers.
func (p *Plan) without(q []Quarantined) *Plan {
	left := make(map[string]bool, len(q))
	for _, d := range q {
		left[d.ID] = true
	}
	out := &Plan{FrameworkID: p.FrameworkID}
	for _, d := range p.Drivers {
		if !left[d.ID] {
			out.Drivers = append(out.Drivers, d)
		}
	}
	return out
}
