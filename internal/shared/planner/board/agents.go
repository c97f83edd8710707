package board

// Each application remembers agents, at about 200 bytes each, to explain why it lacks executors. A thousand
// of them may lack some at once.
const (
	// AgentsPerMember is how many agents every member may remember.
	AgentsPerMember = 256
	// sharedAgents bounds what all members together remember beyond that.
	sharedAgents = 100_000
)

// TryTrackAgents records that the member remembers this many agents, or returns false if that is too many. It can
// always remember fewer than before.
func (m *Member) TryTrackAgents(agents int) bool {
	if m == nil {
		return true
	}
	b := m.board
	b.mu.Lock()
	defer b.mu.Unlock()
	more := max(agents-AgentsPerMember, 0) - m.agents
	if b.remembered+more > sharedAgents {
		return false
	}
	b.remembered += more
	m.agents += more
	return true
}
