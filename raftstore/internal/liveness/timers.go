package liveness

import (
	"fmt"
	"time"
)

// Timers is a raftstore.Profile.
type Timers struct {
	Name                       string
	Heartbeat, Election, Lease time.Duration
}

func (p Timers) String() string {
	return fmt.Sprintf("%s(%s/%s)", p.Name, p.Heartbeat, p.Election)
}

// Timeouts returns raft's settings for a leader or a follower. A leader has no heartbeat timeout, but sends a heartbeat
// after every 10 to 20 % of that setting. Heartbeats are most of an idle cluster's work, and three per lease are enough.
// A short lease needs more of them, because nothing else renews it during a pending write.
func (p Timers) Timeouts(leads bool) (heartbeat, election time.Duration) {
	if leads {
		p.Heartbeat = min(max(p.Heartbeat, p.Lease*3/2), 2*p.Lease)
	}
	return p.Heartbeat, max(p.Election, p.Heartbeat)
}

// Matches compares two profiles, ignoring the lease, which only affects the leader itself.
func (p Timers) Matches(q Timers) bool {
	return p.Heartbeat == q.Heartbeat && p.Election == q.Election
}

// WithLegacyLease returns p with the lease that earlier releases expect for LAN and WAN. They compare leases, and
// would otherwise report a mismatch with every upgraded node.
func (p Timers) WithLegacyLease() Timers {
	p.Lease = p.Heartbeat / 2
	return p
}
