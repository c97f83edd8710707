package nodeadmin

import (
	"fmt"
)

// Health is the verdict on a cluster.
type Health struct {
	// These counts are only about the data, because runbooks wait for them while no node could do the leader's work.
	Voters, HealthyVoters, CanLose int
	// Outage is why the cluster accepts no changes, or empty.
	Outage string
	// NoMajority means that the outage lasts until nodes return, or one is recovered.
	NoMajority bool
	// Troubled lists the members that fail the check.
	Troubled []Member
	// Warnings fail nothing. Each starts with the id of a member.
	Warnings []string
}

// Health judges the cluster.
func (v View) Health() (h Health) {
	if v.Outside != "" {
		return Health{Outage: v.Outside}
	}
	complete := 0
	for _, m := range v.Members {
		if !m.Healthy || m.Trouble() != "" {
			h.Troubled = append(h.Troubled, m)
		}
		if m.Warning != "" {
			h.Warnings = append(h.Warnings, m.ID+": "+m.Warning)
		}
		if !m.Voter {
			continue
		}
		h.Voters++
		if m.Healthy {
			h.HealthyVoters++
		}
		if m.Healthy && !m.Incomplete {
			complete++
		}
	}
	majority := h.Voters/2 + 1
	h.CanLose, h.NoMajority = max(complete-majority, 0), h.HealthyVoters < majority
	switch leader, listed := v.member(v.Leader); {
	case h.NoMajority:
		h.Outage = fmt.Sprintf("%d of the %d voters must be up and have their data", majority, h.Voters)
	case v.Leader == "":
		h.Outage = "no leader is known"
	case v.NotReady != "", listed && !leader.Healthy:
		h.Outage = "the leader does not respond, or cannot write"
	}
	return h
}
