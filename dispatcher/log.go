package dispatcher

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/hold"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/propose"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Log is the part of the replicated log that the dispatcher needs.
// *raftstore.Store implements it.
type Log interface {
	Propose(ctx context.Context, data []byte) ([]byte, error)
	ProposeLocal(ctx context.Context, data []byte) ([]byte, error)
	Linearize(ctx context.Context) (uint64, error)
	VerifyLeader(ctx context.Context) error
	WaitLeader(ctx context.Context) error
	Ask(ctx context.Context, question []byte) ([]byte, error)
	Leader() (m raftstore.Member, term uint64, known bool)
	Status() raftstore.Status
}

// write proposes a client's command until its outcome is known. The result may be a refusal. Commands that some
// member does not support yet are refused.
func (s *Service) write(ctx context.Context, n fsm.Number, stamp fsm.Stamp, body proto.Message) (*fsmpb.Result, error) {
	if n.Since() > 1 {
		if err := s.requireCommandSet(ctx, n.Since(), "'"+n.Name()+"'"); err != nil {
			return nil, err
		}
	}
	r, err := propose.WithRetry(ctx, s.log, n, stamp, body)
	if r.GetMessage() == fsm.RetiredReason { // in command set 9, Apply knows no other reason
		r.Message = s.state.View().WhyRetired()
	}
	return r, err
}

// commandSet returns the latest command set that all members support.
func (s *Service) commandSet() uint32 {
	if store, ok := s.log.(*raftstore.Store); ok {
		return store.MinVersion()
	}
	return s.log.Status().MinVersion
}

// requireCommandSet returns an error unless all members support the command set.
func (s *Service) requireCommandSet(ctx context.Context, set uint32, what string) error {
	known := func() bool { return set <= 1 || set <= s.commandSet() }
	if !known() {
		if err := s.fresh(ctx, Linearizable); err != nil { // this node may just be lagging
			return err
		}
	}
	if !known() {
		return &fsm.RefusedError{Code: fsm.CodeNotReady, Message: s.tooOld(set, "for "+what)}
	}
	return nil
}

// tooOld explains why the cluster lacks a command set; see hold.Obstacle.Refusal.
func (s *Service) tooOld(set uint32, purpose string) string {
	return hold.BlockersOf(set, s.state, s.log.Status().Members).Refusal(purpose)
}

// do is write for requests that clients don't repeat. It returns refusals as errors.
func (s *Service) do(ctx context.Context, n fsm.Number, body proto.Message) error {
	r, err := s.write(ctx, n, s.stamp("", ""), body)
	if err != nil {
		return err
	}
	return fsm.ResultError(r)
}

// stamp returns the stamp that identifies a client's request. key may be empty.
func (s *Service) stamp(kind, key string) fsm.Stamp {
	return propose.Stamp(s.cfg.Clock(), kind, key)
}
