package dispatcher

import (
	"cmp"
	"maps"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/placement"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/specwire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// sharedBytes limits the keys by which needs are shared.
const sharedBytes = 16 << 20

// needs caches what drivers need, because decoding a submission for each decision
// would cost more than the decision itself. It is safe for concurrent use.
type needs struct {
	svc  *Service
	mu   sync.Mutex
	byID map[string]*placement.Need

	bySpec  map[string]*placement.Need    // see appendNeedKey
	byShape map[[2]string]*placement.Need // of driver and executor
	bytes   int                           // in the keys of both
}

func newNeeds(s *Service) *needs { return &needs{svc: s, byID: make(map[string]*placement.Need)} }

// Need returns what a driver needs from the agents. The result must not be modified.
func (l *Leader) Need(d *fsm.Driver) (*placement.Need, error) { return l.needs.of(d) }

// forPlanner is like of, in the planner's terms.
func (n *needs) forPlanner(d *fsm.Driver) (planner.DriverNeeds, error) {
	need, err := n.of(d)
	if err != nil {
		return planner.DriverNeeds{}, err
	}
	return forPlanner(need), nil
}

func forPlanner(n *placement.Need) planner.DriverNeeds {
	out := planner.DriverNeeds{Driver: onAgent(n).In("")}
	if e := n.Executor; e != nil {
		out.Executor = new(onAgent(e).In(e.Role))
	}
	return out
}

func onAgent(n *placement.Need) driverplan.Need {
	return driverplan.Need{Requirements: &n.Requirements, Shape: n.Shape}
}

// of returns what a driver needs, and remembers it until forget or reset.
func (n *needs) of(d *fsm.Driver) (*placement.Need, error) {
	n.mu.Lock()
	need, known := n.byID[d.ID]
	n.mu.Unlock()
	if known {
		return need, nil
	}
	need, err := n.shared(d)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if now, found := n.svc.state.Driver(d.ID); found && !now.State.Terminal() { // or forget may have been called already
		n.byID[d.ID] = need
	}
	return need, nil
}

// shared returns the same Need for all drivers of a shape, and decodes only one of those that were submitted with
// the same settings.
func (n *needs) shared(d *fsm.Driver) (*placement.Need, error) {
	var key []byte
	if d.Run.Schedule == "" || !hasRunPlaceholders(d.Spec) {
		key = appendNeedKey(make([]byte, 0, 2048), d.Spec)
	}
	n.mu.Lock()
	need := n.bySpec[string(key)]
	n.mu.Unlock()
	if need != nil {
		return need, nil
	}
	desc, err := n.svc.Description(d)
	if err != nil {
		return nil, err
	}
	if need, err = n.svc.needOf(desc); err != nil {
		return nil, err
	}
	shape := [2]string{need.Shape}
	if need.Executor != nil {
		shape[1] = need.Executor.Shape + "\x00" + need.Executor.Role
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.bySpec == nil || n.bytes > sharedBytes {
		n.bySpec, n.byShape, n.bytes = make(map[string]*placement.Need), make(map[[2]string]*placement.Need), 0
	}
	if n.byShape[shape] == nil {
		n.byShape[shape] = need
	}
	const overhead = 256 // of an entry
	n.bytes += len(key) + len(shape[0]) + len(shape[1]) + overhead
	if len(key) > 0 {
		n.bySpec[string(key)] = n.byShape[shape]
	}
	return n.byShape[shape], nil
}

// appendNeedKey appends an encoded specpb.Spec without what differs between runs of a job and has no bearing on
// its need: the name, program, arguments and environment. It returns nil if the spec is malformed.
func appendNeedKey(key, spec []byte) []byte {
	return specwire.AppendSettings(key, spec, sparkconf.AppName.Name)
}

func (n *needs) forget(id string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.byID, id)
}

func (n *needs) reset() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.byID, n.bySpec, n.byShape = make(map[string]*placement.Need), nil, nil
}

// needOf returns the need of a submission, with that of its first executor if room is left for it.
func (s *Service) needOf(d *launch.Description) (*placement.Need, error) {
	need, err := placement.NeedOf(d)
	if err == nil && s.cfg.SmallestExecutor != nil && s.cfg.Launch.UsesPlugin(d) {
		properties := make(map[string]string, len(s.cfg.Launch.DriverDefaults)+len(d.Properties))
		maps.Copy(properties, s.cfg.Launch.DriverDefaults)
		for _, p := range d.Properties {
			properties[p.Key] = p.Value
		}
		if r, ok := s.cfg.SmallestExecutor(properties); ok {
			need.Executor = placement.NewNeed(r)
			if role := sparkconf.Role.Raw(sparkconf.View(properties)); role != cmp.Or(s.cfg.Role, "*") {
				need.Executor.Role = role
			}
		}
	}
	return need, err
}

// executorToStore returns the size of the executor for which room is left, once all members can store it.
func (s *Service) executorToStore(d *launch.Description) launch.Amounts {
	if s.cfg.SmallestExecutor != nil && s.cfg.Launch.UsesPlugin(d) && s.commandSet() >= commandset.SharingSince {
		if need, err := s.needOf(d); err == nil && need.Executor != nil {
			return need.Executor.Amounts()
		}
	}
	return launch.Amounts{}
}
