package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/rpc"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// What a program has deleted from its state is still in older snapshots, and in the files of the log, which raft's compaction only
// deletes once they are full. A purge removes both, in two rounds of calls. First, each member starts a new log file, and takes and
// checks a snapshot. Only when all have done so does each delete what lies before.

// purger does this node's share of a purge.
type purger struct {
	cfg       *Config
	storage   *storage.Storage
	applier   *applier
	sidecar   *sidecarHooks
	reader    *reader
	builds    *buildGuard
	proposer  *proposer
	logic     *logicGuard
	compactor *compactor
}

// Purged describes a member after Store.Purge.
type Purged struct {
	ID string `json:"id"` // its Config.NodeID
	// Copies lists the paths on its host that may still have older data: the copies that Repair has set aside, and those from
	// Sidecar.ListCopies.
	Copies []string `json:"copies,omitempty"`
}

// Purge removes the history of a Replicated from the data directories of all members, so that these no longer have what the program
// has deleted. Each member takes and checks a snapshot, and then deletes its older snapshots and log files. That snapshot still has
// the results and the keyed commands that are younger than Config.KeyRetention. Purge can be called on any node, and be repeated.
//
// It deletes nothing unless all members are healthy, run the build in force, and have the same state.
//
// Errors: errors.ErrUnsupported for another machine; ErrOutcomeUnknown if only some members may have been purged; and those of Verify.
func (s *Store) Purge(ctx context.Context) ([]Purged, error) {
	if s.applier.typed == nil {
		return nil, fmt.Errorf("raftstore: only a Replicated can purge its history: %w", errors.ErrUnsupported)
	}
	if !s.node.Gate.Enter() {
		return nil, ErrClosed
	}
	defer s.node.Gate.Leave()
	ctx, cancel := s.node.Gate.WhileOpen(ctx)
	defer cancel()
	members, err := checkAllAgree(ctx, s)
	if err != nil {
		return nil, err
	}
	purged, lastIndexes := make([]Purged, len(members)), make([]uint64, len(members))
	for i, m := range members {
		reply, err := callMember(ctx, s, m, "PreparePurge", s.purger.preparePurge, wire.Request{})
		if err != nil {
			return nil, fmt.Errorf("raftstore: nothing was purged, because %w", err)
		}
		purged[i], lastIndexes[i] = Purged{m.ID, reply.Copies}, reply.Index
	}
	for i, m := range members {
		if _, err := callMember(ctx, s, m, "Purge", s.purger.purge, wire.Request{Index: lastIndexes[i]}); err != nil {
			return nil, errs.OutcomeUnknown(fmt.Errorf("the purge is incomplete, so repeat it: %w", err))
		}
	}
	return purged, nil
}

// checkAllAgree returns the members, or an error unless all are healthy and have the same state. The history is the only way back from
// a damaged state.
func checkAllAgree(ctx context.Context, s *Store) ([]Member, error) {
	v, err := s.Verify(ctx)
	if err != nil {
		return nil, err
	}
	var obstacles []string
	for _, m := range v.Members {
		if m.Checksum == "" || m.Differs || m.OtherBuild {
			obstacles = append(obstacles, m.ID+": "+cmp.Or(m.Skipped, "its state differs"))
		}
	}
	s.CheckMembers(ctx)
	members := s.Status().Members
	for _, m := range members {
		if !m.Healthy || m.Problem != "" {
			obstacles = append(obstacles, m.ID+": "+cmp.Or(m.Problem, "it is not healthy"))
		}
	}
	if obstacles != nil {
		return nil, fmt.Errorf("raftstore: nothing was purged; first repair or remove these members: %s", strings.Join(obstacles, "; "))
	}
	return members, nil
}

// callMember calls a method on a member, or local if that is this node.
func callMember(ctx context.Context, s *Store, m Member, method string, local func(context.Context, *wire.Request, *wire.Reply) error,
	req wire.Request) (reply wire.Reply, err error) {
	if m.ID == s.cfg.NodeID {
		err = local(ctx, &req, &reply)
	} else {
		reply, err = s.peers.Call(ctx, raftnode.Peer{ID: m.ID, Addr: m.Addr}, method, req)
	}
	switch {
	case errors.As(err, new(rpc.ServerError)): // the member's release lacks the method
		return reply, fmt.Errorf("%s runs an earlier release of the library; upgrade it", m.ID)
	case errors.Is(err, ErrOutcomeUnknown):
		return reply, fmt.Errorf("%s does not respond, or cannot reach the leader", m.ID)
	case err != nil:
		return reply, fmt.Errorf("%s has failed: %w", m.ID, err)
	}
	return reply, nil
}

// PreparePurge serves the first round of Store.Purge.
func (svc *service) PreparePurge(req *wire.Request, reply *wire.Reply) error {
	return svc.run(req, reply, func(ctx context.Context) error { return svc.store.purger.preparePurge(ctx, req, reply) })
}

// Purge serves the second round of Store.Purge.
func (svc *service) Purge(req *wire.Request, reply *wire.Reply) error {
	return svc.run(req, reply, func(ctx context.Context) error { return svc.store.purger.purge(ctx, req, reply) })
}

// preparePurge closes the current log file, and takes a snapshot that reaches beyond it. The reply has an index between the two, and the
// node's other copies of the data.
func (pu *purger) preparePurge(ctx context.Context, _ *wire.Request, reply *wire.Reply) (err error) {
	if !pu.builds.mayAct() || pu.logic.mayBeRefused() || pu.logic.isUpgrading() {
		return errors.New("its release is not the one in force; finish the upgrade or the rollback")
	}
	if reply.Copies, err = pu.otherCopies(); err != nil {
		return err
	}
	// The first entry closes the file. The second stays in the log, so that the log is never empty.
	if err := pu.storage.Files.SealAfterNextAppend(); err != nil {
		return err
	}
	if err := pu.appendEmptyEntry(ctx); err != nil {
		return err
	}
	if reply.Index, err = pu.storage.Log.LastIndex(); err != nil {
		return err
	}
	if err := pu.appendEmptyEntry(ctx); err != nil {
		return err
	}
	if err := pu.compactor.takeSnapshotUnlessClosing(ctx); err != nil {
		return err
	}
	_, snapshot, err := pu.storage.Snapshots.Open(pu.storage.Snapshots.LatestID())
	if err != nil {
		return err
	}
	return newApplier(pu.applier.typed.newEmpty(), Hooks{}, func() {}).Restore(cancelableReader{ctx, snapshot})
}

// appendEmptyEntry commits an entry that changes nothing, and waits until this node has applied it.
func (pu *purger) appendEmptyEntry(ctx context.Context) error {
	if _, err := pu.proposer.propose(ctx, typed.KindsEntry([]string{}), mayForward); err != nil {
		return err
	}
	_, err := pu.reader.awaitCommitted(ctx)
	return err
}

// otherCopies returns Purged.Copies for this node.
func (pu *purger) otherCopies() ([]string, error) {
	copies, err := storage.SetAsideCopies(pu.cfg.DataDir)
	if list := pu.sidecar.copies.Load(); list != nil && err == nil {
		more, err := (*list)()
		return append(copies, more...), err
	}
	return copies, err
}

// purge deletes the snapshots and the log up to req.Index, which preparePurge has returned.
func (pu *purger) purge(_ context.Context, req *wire.Request, _ *wire.Reply) error {
	return pu.storage.DeleteThrough(req.Index)
}
