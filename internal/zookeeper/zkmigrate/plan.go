package zkmigrate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
)

// ErrNeverRegistered means that the old dispatcher never had a framework, so there is nothing to take over from Mesos.
var ErrNeverRegistered = errors.New("the dispatcher never registered with Mesos: there is no framework id")

// Plan is a decoded tree: the framework and the drivers to import.
type Plan struct {
	FrameworkID string
	// Drivers are sorted by submission time, which is the order in which the old dispatcher would launch them.
	Drivers []importapi.Driver
	// Quarantine contains the nodes that cannot be decoded.
	Quarantine []Quarantined
	// Notes describe contradictions in the tree.
	Notes []string

	// paths has the paths of each driver's nodes, by driver ID. A driver has several if it is in several lists, and the
	// first one takes precedence.
	paths map[string][]string
}

// Quarantined is a driver that cannot be taken over.
type Quarantined struct {
	ID     string `json:"id"`
	Path   string `json:"path"`
	Reason string `json:"reason"`
	// Data is the content of the node, if it cannot be decoded.
	Data []byte `json:"data,omitempty"`
	// Driver is the decoded driver, if possible; it can be submitted again.
	Driver *importapi.Driver `json:"driver,omitempty"`
}

// MakePlan decodes a tree. It returns ErrNeverRegistered if there is no framework ID, and another error if the ID
// cannot be decoded. Drivers that cannot be decoded are quarantined instead of causing an error.
func MakePlan(t *Tree) (*Plan, error) {
	if len(t.FrameworkID.Data) == 0 {
		return nil, ErrNeverRegistered
	}
	id, err := decodeFrameworkID(t.FrameworkID.Data)
	if err != nil {
		return nil, fmt.Errorf("the framework id in %s cannot be read: %w", t.FrameworkID.Path, err)
	}
	p := &Plan{FrameworkID: id, paths: make(map[string][]string)}
	listOf := make(map[string]string) // the list from which each driver was taken
	// If the old dispatcher crashed between two writes, a driver is in two lists. The list that says that the driver
	// may have run takes precedence, because a driver must not run twice.
	for _, part := range []struct {
		nodes  []Node
		decode func(JavaValue) (importapi.Driver, error)
		name   string
	}{
		{t.Launched, decodeLaunched, dirLaunched},
		{t.Retrying, decodeRetrying, dirRetry},
		{t.Queued, decodeQueued, dirQueue},
	} {
		for _, n := range part.nodes {
			p.paths[n.ID] = append(p.paths[n.ID], n.Path)
			if where, duplicate := listOf[n.ID]; duplicate {
				p.Notes = append(p.Notes, fmt.Sprintf("%s is in both %s and %s; using the first", n.ID, where, part.name))
				continue
			}
			listOf[n.ID] = part.name
			d, err := decodeDriver(n, part.decode)
			if err != nil {
				p.Quarantine = append(p.Quarantine, Quarantined{ID: n.ID, Path: n.Path, Reason: "the node cannot be read: " + err.Error(), Data: n.Data})
				continue
			}
			p.Drivers = append(p.Drivers, d)
		}
	}
	slices.SortStableFunc(p.Drivers, func(a, b importapi.Driver) int {
		return cmp.Or(cmp.Compare(a.SubmittedMs, b.SubmittedMs), cmp.Compare(a.ID, b.ID))
	})
	return p, nil
}

// without returns a plan with the same framework, and with the drivers that are not in q.
func (p *Plan) without(q []Quarantined) *Plan {
	excluded := make(map[string]bool, len(q))
	for _, d := range q {
		excluded[d.ID] = true
	}
	isExcluded := func(d importapi.Driver) bool { return excluded[d.ID] }
	return &Plan{FrameworkID: p.FrameworkID, Drivers: slices.DeleteFunc(slices.Clone(p.Drivers), isExcluded)}
}
