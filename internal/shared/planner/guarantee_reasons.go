package planner

import "slices"

// WithheldOffersAdvice is the advice for a job whose room Mesos does not offer.
const WithheldOffersAdvice = "check Mesos' whitelist and regions, and whether another framework holds the offers"

// Why nothing is preempted for a job.
const (
	tooLarge = "it needs more than the whole guarantee"
	noAgent  = "no agent or Mesos quota is large enough for it and meets its constraints"
	blocked  = "the room that it needs is held by work that cannot be preempted (drivers, last executors, fine-grained sessions, " +
		"other guarantees, other roles or other frameworks)"
	outside = "it does not fit outside the firm guarantees of other queues"
	lost    = "room that was freed for its queue went to another framework"
	unused  = "it has not used the room that was free for it; check its ports and custom resources, " +
		"and whether another framework holds the offers"
	notOffered = "Mesos does not offer the room that is free for it; " + WithheldOffersAdvice
)

func (e *enforcement) whyBlocked(launches []launch) string {
	for i := range launches {
		l := &launches[i]
		small := func(in *pool) bool { return !in.quota.leftover && !in.quota.limit.Contains(l.Size) }
		if !e.Agents.Inventory().mayFit(&l.Need) || slices.ContainsFunc(e.quotasOf(l.Role), small) {
			return noAgent
		}
	}
	if e.isWithheld(launches) {
		return notOffered
	}
	return blocked
}

// isWithheld reports whether each launch fits the free room of an agent that Mesos does not offer.
func (e *enforcement) isWithheld(launches []launch) bool {
	return !slices.ContainsFunc(launches, func(l launch) bool { return e.Agents.Inventory().CountWithheld(&l.Need) == 0 })
}
