package dispatcher

import (
	"cmp"
	"maps"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
)

// maxInternedBytes is the size at which needCache.bySpec and needCache.byShape are emptied.
const maxInternedBytes = 16 << 20

// needCache caches what drivers need from the agents, because decoding a submission for each plan would cost more than
// the plan itself. It is safe for concurrent use.
//
// It has two levels. byID serves a driver that has been seen before. bySpec and byShape let a new driver share the Need
// of an earlier one with the same settings, which saves both decoding and memory. Needs are therefore immutable.
type needCache struct {
	svc  *Service
	mu   sync.Mutex                  // protects the fields below; not held while a submission is decoded
	byID map[string]*driverplan.Need // only drivers that have not ended

	bySpec  map[string]*driverplan.Need // by the key from appendNeedKey
	byShape map[string]*driverplan.Need // by Need.Key
	bytes   int                         // the approximate size of bySpec and byShape
}

func newNeedCache(s *Service) *needCache {
	return &needCache{svc: s, byID: make(map[string]*driverplan.Need)}
}

// get returns what a driver needs, and caches it until forget or reset. An error means that the driver can never be
// launched.
func (c *needCache) get(d *fsm.Driver) (*driverplan.Need, error) {
	c.mu.Lock()
	need, known := c.byID[d.ID]
	c.mu.Unlock()
	if known {
		return need, nil
	}
	need, err := c.intern(d)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// If the driver has ended or is unknown, forget may have been called already, and the entry would never be removed.
	if current, found := c.svc.state.Driver(d.ID); found && !current.State.Terminal() {
		c.byID[d.ID] = need
	}
	return need, nil
}

// intern returns the Need that all drivers of d's shape share. It decodes the submission only if no driver with the
// same settings has been seen.
func (c *needCache) intern(d *fsm.Driver) (*driverplan.Need, error) {
	var key []byte
	// With placeholders, the settings differ between runs although the spec is the same. Such a driver gets no key.
	if d.Run.Schedule == "" || !hasRunPlaceholders(d.Spec) {
		key = appendNeedKey(make([]byte, 0, 2048), d.Spec)
	}
	c.mu.Lock()
	need := c.bySpec[string(key)]
	c.mu.Unlock()
	if need != nil {
		return need, nil
	}
	desc, err := c.svc.Description(d)
	if err != nil {
		return nil, err
	}
	if need, err = c.svc.needOf(desc); err != nil {
		return nil, err
	}
	shape := need.Key()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bySpec == nil || c.bytes > maxInternedBytes {
		c.bySpec, c.byShape = make(map[string]*driverplan.Need), make(map[string]*driverplan.Need)
		c.bytes = 0
	}
	if c.byShape[shape] == nil {
		c.byShape[shape] = need
	}
	const overhead = 256 // estimated bytes per entry, besides its keys
	c.bytes += len(key) + len(shape) + overhead
	if len(key) > 0 {
		c.bySpec[string(key)] = c.byShape[shape]
	}
	return c.byShape[shape], nil
}

// appendNeedKey appends to key the parts of an encoded specpb.Spec that can affect its need. It leaves out the name,
// program, arguments and environment, which often differ between runs of a job. It returns nil if the spec is
// malformed.
func appendNeedKey(key, spec []byte) []byte {
	return specpb.AppendSettings(key, spec, sparkconf.AppName.Name)
}

// forget drops the entry of a driver that has ended.
func (c *needCache) forget(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.byID, id)
}

// reset empties the cache.
func (c *needCache) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byID = make(map[string]*driverplan.Need)
	c.bySpec, c.byShape = nil, nil
}

// forPlanner is like get, but returns the planner's type. It implements board.Config.Driver.
func (c *needCache) forPlanner(d *fsm.Driver) (planner.DriverNeeds, error) {
	need, err := c.get(d)
	if err != nil {
		return planner.DriverNeeds{}, err
	}
	return need.ForPlanner(), nil
}

// needOf computes the need of a submission. It has no executor if the settings for that are malformed.
func (s *Service) needOf(d *launch.Description) (*driverplan.Need, error) {
	need, err := driverplan.NeedOf(d)
	if err != nil {
		return nil, err
	}
	need.FirstExecutor, _ = s.firstExecutorOf(d)
	if s.reservesExecutor(d) {
		need.Executor = need.FirstExecutor
	}
	return need, nil
}

// reservesExecutor reports whether a driver is launched only with room for its first executor. Drivers that filled the
// cluster would otherwise wait for executors forever.
func (s *Service) reservesExecutor(d *launch.Description) bool {
	return !s.cfg.NoRoomForExecutors && s.cfg.Launch.UsesPlugin(d)
}

// firstExecutorOf returns the smallest executor that a submission asks for, or nil if it gets none from this Mesos.
func (s *Service) firstExecutorOf(d *launch.Description) (*driverplan.Need, error) {
	if s.cfg.SmallestExecutor == nil || !s.cfg.Launch.UsesAgents(d) {
		return nil, nil
	}
	properties := make(map[string]string, len(s.cfg.Launch.DriverDefaults)+len(d.Properties))
	maps.Copy(properties, s.cfg.Launch.DriverDefaults)
	for _, p := range d.Properties {
		properties[p.Key] = p.Value
	}
	return s.executorWith(properties, s.cfg.Launch.UsesPlugin(d))
}

// executorWith returns the smallest executor of an application. Config.SmallestExecutor must be set.
func (s *Service) executorWith(properties map[string]string, usesPlugin bool) (*driverplan.Need, error) {
	r, err := s.cfg.SmallestExecutor(properties, usesPlugin)
	if err != nil {
		return nil, err
	}
	need, conf := driverplan.NewNeed(r), sparkconf.View(properties)
	if role := sparkconf.Role.Raw(conf); role != cmp.Or(s.cfg.Role, "*") {
		need.Role = role
	}
	maxGPUs, _ := sparkconf.MaxGPUs.Get(conf) // SmallestExecutor has checked it
	need.AcceptsGPUs = r.GPUs > 0 || maxGPUs > 0
	return need, nil
}

// executorToStore returns the size of the driver's first executor, for the SubmitDriver command. It is zero if no room
// is left for an executor.
func (s *Service) executorToStore(d *launch.Description) launch.Amounts {
	if s.reservesExecutor(d) {
		if executor, _ := s.firstExecutorOf(d); executor != nil {
			return executor.Amounts()
		}
	}
	return launch.Amounts{}
}
