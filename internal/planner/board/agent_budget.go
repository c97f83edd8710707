package board

// Each application remembers agents, at about 200 bytes each, to explain why it lacks executors. A thousand
// applications may lack executors at once, so the total is bounded.
const (
	// AgentsPerMember is how many agents every member may remember.
	AgentsPerMember = 256
	// maxSharedAgents bounds what all members together remember beyond AgentsPerMember each.
	maxSharedAgents = 100_000
)

// TryTrackAgents records that the member remembers this many agents in total, or returns false if that would exceed
// maxSharedAgents. It always succeeds for fewer agents than before in this term, and for none.
func (m *Member) TryTrackAgents(agents int) bool {
	if m == nil {
		return true
	}
	b := m.board
	b.mu.Lock()
	defer b.mu.Unlock()
	additional := max(agents-AgentsPerMember, 0) - b.sharedAgents[m]
	if b.sharedAgentsUsed+additional > maxSharedAgents {
		return false
	}
	b.sharedAgentsUsed += additional
	b.sharedAgents[m] += additional
	if b.sharedAgents[m] == 0 {
		delete(b.sharedAgents, m)
	}
	return true
}
