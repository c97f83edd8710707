package raftstore

import (
	"fmt"
	"time"
)

// timers is a raftstore.Profile.
type timers struct {
	Name                       string
	Heartbeat, Election, Lease time.Duration
}

func (p timers) String() string {
	return fmt.Sprintf("%s(%s/%s)", p.Name, p.Heartbeat, p.Election)
}

// sameTimers compares two profiles, ignoring the lease, which only affects the leader itself.
func (p timers) sameTimers(q timers) bool {
	return p.Heartbeat == q.Heartbeat && p.Election == q.Election
}

// announced returns p with the lease that earlier releases expect for LAN and WAN. They compare leases, and
// would otherwise report a mismatch with every upgraded node.
func (p timers) announced() timers {
	p.Lease = p.Heartbeat / 2
	return p
}
