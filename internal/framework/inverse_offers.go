package framework

import (
	"context"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// inverseOfferRefusal is how long Mesos waits before it repeats an inverse offer to a framework that still has tasks on
// the agent.
const inverseOfferRefusal = 2 * time.Minute

// respondToInverseOffers responds to inverse offers, with which Mesos announces maintenance. Those for imminent
// maintenance are accepted if Policy.Drain says that the tasks will end in time, and all others are declined. If a call
// is lost, Mesos asks again.
func (s *Session) respondToInverseOffers(ctx context.Context) error {
	if len(s.inverseOffers) == 0 {
		return nil
	}
	var imminent, distant []string // IDs of the inverse offers, by how soon their maintenance starts
	agents := make(map[string]time.Time)
	for i := range s.inverseOffers {
		o := &s.inverseOffers[i]
		if mesosutil.InMaintenance(&o.Unavailability, s.engine.cfg.Clock()) {
			imminent = append(imminent, o.OfferID.Value)
			agents[o.AgentID.GetValue()] = mesosutil.MaintenanceStart(&o.Unavailability)
		} else {
			distant = append(distant, o.OfferID.Value)
		}
	}
	s.inverseOffers = nil
	send := func(respond func(context.Context, []string, time.Duration) error, ids []string) {
		if len(ids) == 0 {
			return
		}
		if err := respond(ctx, ids, inverseOfferRefusal); err != nil {
			s.log.Debug("inverse offers were not answered; mesos will ask again", "error", err)
		}
	}
	respond := s.mesos.DeclineInverse
	if len(imminent) > 0 {
		drained, err := s.policy.Drain(ctx, agents)
		if err != nil {
			return err
		}
		s.log.Info("agents are going down for maintenance", "agents", agents, "tasks_end_before", drained)
		if drained {
			respond = s.mesos.AcceptInverse
		}
	}
	send(respond, imminent)
	send(s.mesos.DeclineInverse, distant)
	return nil
}
