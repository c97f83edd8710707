package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// What a program has deleted from its state is still in older snapshots, and in the files of the log, which raft's compaction only
// deletes once they are full. A purge removes both, in two rounds of calls. First, each member starts a new log file, and takes and
// checks a snapshot. Only when all have done so does each delete what lies before.

// purger does this node's share of a purge.
type purger struct{ *machineHost }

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
	pu := purger{hostOf(s)}
	if pu.machineHost == nil {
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
		purged[i].ID = m.ID
		if lastIndexes[i], purged[i].Copies, err = pu.prepareMember(ctx, m); err != nil {
			return nil, fmt.Errorf("raftstore: nothing was purged, because %w", purgeFailure(m, err))
		}
	}
	for i, m := range members {
		if err := pu.purgeMember(ctx, m, lastIndexes[i]); err != nil {
			return nil, errs.OutcomeUnknown(fmt.Errorf("the purge is incomplete, so repeat it: %w", purgeFailure(m, err)))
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
		if !m.Healthy || (m.Problem != "" && !isOnlyFull(m.Problem)) { // checkSnapshot has better advice for that
			obstacles = append(obstacles, m.ID+": "+cmp.Or(m.Problem, "it is not healthy"))
		}
	}
	if obstacles != nil {
		return nil, fmt.Errorf("raftstore: nothing was purged; first repair or remove these members: %s", strings.Join(obstacles, "; "))
	}
	return members, nil
}

// prepareMember has a member, which may be this node, run prepare.
func (pu purger) prepareMember(ctx context.Context, m Member) (index uint64, copies []string, err error) {
	if m.ID == pu.cfg.NodeID {
		return pu.prepare(ctx)
	}
	reply, err := pu.peers.Call(ctx, raftnode.Peer{ID: m.ID, Addr: m.Addr}, "PreparePurge", peerrpc.Request{})
	return reply.Index, reply.Copies, err
}

// purgeMember has a member, which may be this node, delete its snapshots and its log up to the index that prepare has returned.
func (pu purger) purgeMember(ctx context.Context, m Member, index uint64) error {
	if m.ID == pu.cfg.NodeID {
		return pu.storage.DeleteThrough(index)
	}
	_, err := pu.peers.Call(ctx, raftnode.Peer{ID: m.ID, Addr: m.Addr}, "Purge", peerrpc.Request{Index: index})
	return err
}

// purgeFailure explains a member's error in either round of a purge.
func purgeFailure(m Member, err error) error {
	if errors.Is(err, ErrOutcomeUnknown) {
		return fmt.Errorf("%s does not respond, or cannot reach the leader", m.ID)
	}
	return fmt.Errorf("%s has failed: %w", m.ID, err)
}

// PreparePurge serves the first round of Store.Purge.
func (svc *service) PreparePurge(req *peerrpc.Request, reply *peerrpc.Reply) error {
	return svc.run(req, reply, func(ctx context.Context) (err error) {
		h := hostOf(svc.store)
		if h == nil {
			return errOtherRelease
		}
		reply.Index, reply.Copies, err = purger{h}.prepare(ctx)
		return err
	})
}

// Purge serves the second round of Store.Purge.
func (svc *service) Purge(req *peerrpc.Request, reply *peerrpc.Reply) error {
	return svc.run(req, reply, func(context.Context) error { return svc.store.storage.DeleteThrough(req.Index) })
}

// prepare closes the current log file, and takes a snapshot that reaches beyond it. It returns an index between the two, and the
// node's other copies of the data.
func (pu purger) prepare(ctx context.Context) (index uint64, copies []string, err error) {
	if !pu.builds.mayAct() || pu.logic.mayBeRefused() || pu.logic.isUpgrading() {
		return 0, nil, errors.New("its release is not the one in force; finish the upgrade or the rollback")
	}
	if copies, err = pu.otherCopies(); err != nil {
		return 0, nil, err
	}
	// The first entry closes the file. The second stays in the log, so that the log is never empty.
	if err := pu.storage.Files.SealAfterNextAppend(); err != nil {
		return 0, nil, err
	}
	if err := pu.appendEmptyEntry(ctx); err != nil {
		return 0, nil, err
	}
	if index, err = pu.storage.Log.LastIndex(); err != nil {
		return 0, nil, err
	}
	if err := pu.appendEmptyEntry(ctx); err != nil {
		return 0, nil, err
	}
	if err := pu.compactor.takeSnapshotUnlessClosing(ctx); err != nil {
		return 0, nil, err
	}
	return index, copies, pu.checkSnapshot(ctx)
}

// checkSnapshot loads the latest snapshot into a second copy of the state, unless that would exhaust the memory.
func (pu purger) checkSnapshot(ctx context.Context) error {
	b := pu.machine.rebuilder
	if err := b.copySlot.Acquire(ctx, 1); err != nil {
		return err
	}
	defer b.copySlot.Release(1)
	if !pu.cfg.DisableMemoryCheck && !b.copyFits(copyPercent) {
		return errors.New("it checks its snapshot in a second copy of the state, which would not fit; " + memoryAdvice)
	}
	_, snapshot, err := pu.storage.Snapshots.Open(pu.storage.Snapshots.LatestID())
	if err != nil {
		return err
	}
	return newApplier(pu.machine.newEmpty(), Hooks{}, noEvents).Restore(cancelableReader{ctx, snapshot})
}

// appendEmptyEntry commits an entry that changes nothing, and waits until this node has applied it.
func (pu purger) appendEmptyEntry(ctx context.Context) error {
	if _, err := pu.proposer.propose(ctx, typed.KindsEntry([]string{}), mayForward); err != nil {
		return err
	}
	_, err := pu.reader.awaitCommitted(ctx)
	return err
}

// otherCopies returns Purged.Copies for this node.
func (pu purger) otherCopies() ([]string, error) {
	copies, err := storage.SetAsideCopies(pu.cfg.DataDir)
	if list := pu.sidecar.copies.Load(); list != nil && err == nil {
		more, err := (*list)()
		return append(copies, more...), err
	}
	return copies, err
}
