package raftstore

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// awaitSuccessor waits until the voter toID has the whole log. If toID is empty, it prefers the voters that could lead.
// Failing that, any will do, because a leader that cannot do its work still accepts commands.
func (s *Store) awaitSuccessor(ctx context.Context, toID string) (raft.Server, error) {
	var fit []string
	if toID == "" {
		if fit = s.fitVoters(); len(fit) == 0 {
			s.CheckMembers(ctx)
			fit = s.fitVoters()
		}
	}
	if len(fit) > 0 {
		ready := func(id string, end format.Position) bool {
			return slices.Contains(fit, id) && s.liveness.HasLog(id, end)
		}
		if to, err := s.transport.AwaitSuccessor(ctx, "", s.election.Timeout(), ready); err == nil {
			return to, nil
		}
	}
	return s.transport.AwaitSuccessor(ctx, toID, s.election.Timeout(), s.liveness.HasLog)
}

// fitVoters returns the other voters that could lead, by their latest reports. If some of them have all of this node's
// checked duties, it returns only those.
func (s *Store) fitVoters() []string {
	var fit, best []string
	duties := s.duties.current().unfinished()
	for _, srv := range s.node.Voters() {
		m := s.member(srv)
		if m.ID == s.cfg.NodeID || !m.Healthy || m.CannotLead != "" || s.findings.of(m.ID) != "" {
			continue
		}
		fit = append(fit, m.ID)
		st, _ := s.liveness.Member(m.ID)
		lacks := func(d *Duty) bool { return st.Fitness == nil || !slices.Contains(st.Fitness.Duties, d.Name) }
		if !slices.ContainsFunc(duties, lacks) {
			best = append(best, m.ID)
		}
	}
	if len(best) > 0 {
		return best
	}
	return fit
}
