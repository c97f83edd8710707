package raftstore

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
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
// duties, it returns only those.
func (s *Store) fitVoters() []string {
	var fit, best []string
	duties := s.duties.names()
	for _, srv := range s.node.Voters() {
		m := s.member(srv)
		if m.ID == s.cfg.NodeID || !m.Healthy || m.CannotLead != "" || s.findings.of(m.ID) != "" {
			continue
		}
		fit = append(fit, m.ID)
		st, _ := s.liveness.Member(m.ID)
		lacks := func(duty string) bool { return st.Fitness == nil || !slices.Contains(st.Fitness.Duties, duty) }
		if !slices.ContainsFunc(duties, lacks) {
			best = append(best, m.ID)
		}
	}
	if len(best) > 0 {
		return best
	}
	return fit
}

// CheckTransfer returns an error if Transfer would take leadership from a node that can lead, and give it to one
// that cannot. The error wraps ErrNoneAble. Call it before a transfer that an operator has asked for.
// It gives a node that has just started a few seconds to get ready.
func (s *Store) CheckTransfer(ctx context.Context, toID string) error {
	for began := time.Now(); ; {
		s.CheckMembers(ctx)
		if err := objection(s.Status(), toID); err == nil || time.Since(began) > checkAgain || !retry.Sleep(ctx, checkWait) {
			return err
		}
	}
}

func objection(st Status, toID string) error {
	var why []string
	for _, m := range st.Members {
		fit := m.Healthy && m.CannotLead == ""
		switch {
		case m.ID == st.LeaderID:
			if !fit || m.Differs {
				return nil
			}
		case !m.Voter || (toID != "" && toID != m.ID):
		case fit:
			return nil
		case m.Healthy: // for any other, Transfer has its own errors
			why = append(why, fmt.Sprintf("%s cannot lead: %s", m.ID, m.CannotLead))
		}
	}
	if len(why) == 0 || st.LeaderID == "" {
		return nil
	}
	return unfitError(strings.Join(why, "; "))
}

type unfitError string

func (e unfitError) Error() string {
	return "raftstore: leadership stays where it is, because " + string(e)
}
func (unfitError) Unwrap() error { return ErrNoneAble }
