package membership

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// CheckMajorityWithout returns an error if the other voters would have no working majority once id has lost its vote. The
// cluster could then not even undo that change. It asks them now, because one may have failed a moment ago.
func (m *Manager) CheckMajorityWithout(ctx context.Context, id string) error {
	if !m.node.IsVoter(id) {
		return nil
	}
	others := slices.DeleteFunc(m.node.Voters(), func(srv raft.Server) bool { return string(srv.ID) == id })
	if len(others) == 0 {
		return fmt.Errorf("raftstore: %s is the only voter; removing it would end the cluster", id)
	}
	var failing []string
	for _, srv := range others {
		if string(srv.ID) != m.node.ID {
			failing = append(failing, string(srv.ID))
		}
	}
	enough := func() bool { return len(others)-len(failing) > len(others)/2 }
	if enough() {
		return nil
	}
	probes, cancel := context.WithTimeout(ctx, m.probeTimeout())
	defer cancel()
	for other, h := range m.monitor.ProbeAll(probes, others) {
		if known, _ := m.monitor.Member(other); !h.LostData && !known.CannotWrite() {
			failing = slices.DeleteFunc(failing, func(f string) bool { return f == other })
		}
		if enough() {
			return nil
		}
	}
	return fmt.Errorf("raftstore: without %s, only %d of %d voters would work, and the cluster would stop; first repair or remove %s",
		id, len(others)-len(failing), len(others), strings.Join(failing, " or "))
}
