package raftstore

// sameTimers compares two profiles, ignoring the lease, which only affects the leader itself.
func (p Profile) sameTimers(q Profile) bool {
	return p.Heartbeat == q.Heartbeat && p.Election == q.Election
}

// announced returns p with the lease that earlier releases expect for LAN and WAN. They compare leases, and
// would otherwise report a mismatch with every upgraded node.
func (p Profile) announced() Profile {
	p.Lease = p.Heartbeat / 2
	return p
}
