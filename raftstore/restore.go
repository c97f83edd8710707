package raftstore

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// restorer replaces the cluster's state with that of an archive, and keeps the indexes of the two histories apart.
type restorer struct{ *Store }

// A restore goes through the log like everything else: the leader appends the state in parts, and then an
// entry that replaces the state with them. So the restore commits entirely or not at all, even if nodes crash
// meanwhile. raft's own Restore is not used, because it writes a snapshot before any other node has it: after
// a power failure, the node would come back with a state that the others have never seen.

// partSize is the size of a part in bytes. It is small, because the log cache holds many entries.
const partSize = 256 << 10

// RestoreSnapshot replaces the state of the whole cluster with an archive. It can
// be called on any node with a vote, which then becomes the leader. The archive
// is checked completely before anything changes. All leader tasks end before the
// change and start again from the restored state.
//
// Errors: *KeyError if this node lacks the key of the archive, ErrBadSnapshot, ErrWrongVersion,
// ErrTooOld, errors from PrepareRestore, ErrNotLeader, ErrNoLeader, ErrClosed, the ctx error and disk
// errors (nothing has changed; try again), ErrOutcomeUnknown.
func (s *Store) RestoreSnapshot(ctx context.Context, r io.Reader) error {
	return s.restorer.restoreSnapshot(ctx, r, nil)
}

func (rs *restorer) restoreSnapshot(ctx context.Context, r io.Reader, trailer TrailerReader) (err error) {
	defer exportError(&err)
	if !rs.node.Gate.Enter() {
		return ErrClosed
	}
	defer rs.node.Gate.Leave()
	archive, meta, err := rs.receive(cancelableReader{ctx, io.NopCloser(r)}, trailer)
	if err != nil {
		return cmp.Or(ctx.Err(), err) // an archive that was not read to its end is not bad
	}
	defer archive.Close()
	if meta.Version > rs.cfg.Version {
		return fmt.Errorf("%w: the archive needs command version %d, but this release has %d", ErrTooOld, meta.Version, rs.cfg.Version)
	}
	if err := rs.leader.restoring.Acquire(ctx); err != nil { // the parts of two restores must not mix
		return err
	}
	defer rs.leader.restoring.Unlock()
	term, err := rs.lead(ctx)
	if err != nil {
		return err
	}
	c := rs.applier.metadata.Load()
	if c == nil || c.Version < rs.cfg.Version {
		return fmt.Errorf("%w: some members run an earlier release; upgrade them first", ErrTooOld)
	}
	if meta.DataFormat > c.EffectiveDataFormat() {
		return fmt.Errorf("%w: the archive has data format %d, but the cluster has %d; restart all members with Config.DataFormat %[2]d first",
			ErrWrongVersion, meta.DataFormat, c.EffectiveDataFormat())
	}
	state, release, err := rs.prepare(archive, meta, c.Cluster)
	if err != nil {
		return err
	}
	defer release()
	return rs.replaceState(ctx, term, c.EffectiveDataFormat(), state, rs.offsetForRestore(ctx, meta))
}

// receive checks an archive and returns its state. Until it is closed, the state is in
// a temporary file in the data directory.
func (rs *restorer) receive(r io.Reader, trailer TrailerReader) (_ *crypt.File, meta ArchiveMeta, err error) {
	f, err := os.CreateTemp(rs.storage.Dir.Path, storage.RestoreFilePattern)
	if err != nil {
		return nil, meta, fmt.Errorf("raftstore: restore: %w", err)
	}
	defer f.Close()
	defer os.Remove(f.Name()) // the open file remains
	w, err := rs.storage.Dir.Keys.Writer(f)
	if err != nil {
		return nil, meta, err
	}
	if meta, err = readEncryptedArchive(rs.storage.Dir.Keys, r, w, rs.cfg.MachineName, trailer); err != nil {
		return nil, meta, err
	}
	if err := w.Close(); err != nil {
		return nil, meta, err
	}
	opened, err := rs.storage.Dir.Keys.Open(f.Name())
	return opened, meta, err
}

// lead makes this node the leader. Another node may win the election that follows
// a handover, so it tries again until ctx ends.
func (rs *restorer) lead(ctx context.Context) (term uint64, _ error) {
	for {
		_, term, err := rs.node.WaitConfirmed(ctx)
		if !errors.Is(err, ErrNotLeader) {
			return term, err
		}
		err = rs.Transfer(ctx, rs.cfg.NodeID)
		if !retry.Sleep(ctx, time.Millisecond) { // this node may not know of the new leader yet
			return 0, ctx.Err()
		}
		if err != nil && !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrOutcomeUnknown) {
			return 0, err
		}
		if err := rs.WaitLeader(ctx); err != nil {
			return 0, err
		}
	}
}

// prepare returns the state to restore, and a function that releases it. A machine that is a RestorePreparer
// converts the archive's state first.
func (rs *restorer) prepare(archive *crypt.File, meta ArchiveMeta, cluster string) (io.WriterTo, func(), error) {
	p, ok := rs.applier.machine.(RestorePreparer)
	if !ok {
		return bufio.NewReader(archive), func() {}, nil
	}
	snap, err := p.PrepareRestore(meta, cluster, archive)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrBadSnapshot, err)
	}
	return snap, snap.Release, nil
}

// replaceState appends the state to the log and then replaces the cluster's state with it.
func (rs *restorer) replaceState(ctx context.Context, term uint64, dataFormat uint32, state io.WriterTo, offset uint64) error {
	// The next epoch begins with a tick, which also drops the parts of a failed restore.
	defer rs.node.Leadership.RenewEpoch()
	parts := &partWriter{ctx: ctx, s: rs.Store, term: term}
	if _, err := state.WriteTo(parts); err != nil {
		return err
	}
	if err := parts.flush(); err != nil {
		return err
	}
	// An epoch can also begin within a term. Its tick has then dropped the first parts, and the rest would pass for the state.
	if p := rs.applier.parts.Load(); p == nil || len(p.entries) != parts.count {
		return rs.node.NotLeaderError()
	}
	rs.node.Leadership.EndEpoch(ctx)
	rs.leader.stamps.close()
	defer rs.leader.stamps.open()
	if err := ctx.Err(); err != nil {
		return err
	}
	result, err := rs.node.Commit(ctx, format.Restore{Version: rs.MinVersion(), DataFormat: dataFormat, Offset: offset}.Entry())
	switch refused, _ := result.(error); {
	case errors.Is(err, ErrClosed):
		return err
	case err != nil && ctx.Err() != nil:
		rs.fenceUntilNextEpoch()
		return errs.OutcomeUnknown(ctx.Err())
	case err != nil:
		return rs.node.ClassifyProposeError(err)
	case errors.Is(refused, errNoParts):
		return rs.node.NotLeaderError()
	case errors.Is(refused, errSwitched): // callers know this as a failure that has changed nothing
		return fmt.Errorf("%w%.0w", refused, rs.node.NotLeaderError()) // without its text
	default:
		return refused
	}
}

// partWriter appends its input to the log in parts, as long as this node is the leader in term.
type partWriter struct {
	ctx   context.Context
	s     *Store
	term  uint64
	buf   []byte
	count int // of the parts that have been applied
}

func (w *partWriter) Write(p []byte) (int, error) {
	n := len(p)
	for len(w.buf)+len(p) >= partSize {
		fits := partSize - len(w.buf)
		w.buf, p = append(w.buf, p[:fits]...), p[fits:]
		if err := w.flush(); err != nil {
			return 0, err
		}
	}
	w.buf = append(w.buf, p...)
	return n, nil
}

// flush appends the buffer as a part. If it fails, the restore has no effect.
func (w *partWriter) flush() error {
	term, err := w.s.node.Commit(w.ctx, raft.Log{Data: w.buf, Extensions: []byte{format.EntryRestoreChunk}})
	w.buf = nil // the log cache keeps it
	switch {
	case err == nil && term != w.term, errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipLost):
		return w.s.node.NotLeaderError()
	case errors.Is(err, raft.ErrRaftShutdown):
		return ErrClosed
	case err == nil:
		w.count++
		return nil
	case errors.Is(err, ErrClosed), w.ctx.Err() != nil:
		return err
	}
	return fmt.Errorf("raftstore: the restore failed, and nothing has changed: %w", err)
}

// parts is a state that is arriving through the log.
type parts struct {
	term    uint64
	entries []uint64 // their indexes
}

var (
	errNoParts  = errors.New("raftstore: the parts of the restore are gone")
	errSwitched = errors.New("raftstore: the cluster switched its data format during the restore, and nothing was restored; try again")
)

// collect remembers a part. Only one restore at a time is under way in a term.
func (a *applier) collect(l *raft.Log) {
	p := a.parts.Load()
	if p == nil || p.term != l.Term {
		p = &parts{term: l.Term}
	}
	a.parts.Store(&parts{l.Term, append(p.entries, l.Index)})
}

// replace replaces the state with the parts, which are read from the log again. It
// returns nil, or why the state is unchanged.
func (a *applier) replace(l *raft.Log) error {
	p := a.parts.Swap(nil)
	if p == nil || p.term != l.Term {
		return errNoParts
	}
	if format.DecodeRestore(l.Data).DataFormat < a.metadata.Load().EffectiveDataFormat() { // it would take the machine back to the old format
		return errSwitched
	}
	r := partReader{log: a.log, left: p.entries}
	err := a.restoreMachine(&r, l.Index)
	if r.err != nil {
		a.halt(fmt.Errorf("raftstore: restore: %w", r.err)) // the other nodes may be able to read it
	}
	if errors.Is(err, ErrDataLoss) { // the other nodes may be able to restore it
		a.halt(fmt.Errorf("the archive restored at log entry %d: %w", a.show(l.Index), err))
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBadSnapshot, err)
	}
	if c := a.metadata.Load(); c != nil {
		next := *c
		next.RestoredAt = l.Index
		a.metadata.Store(&next)
	}
	a.restored.Add(1)
	return nil
}

type partReader struct {
	log  raft.LogStore
	left []uint64
	part bytes.Reader
	err  error // from reading the log
}

func (r *partReader) Read(p []byte) (int, error) {
	for r.part.Len() == 0 {
		if len(r.left) == 0 {
			return 0, io.EOF
		}
		var l raft.Log
		if r.err = r.log.GetLog(r.left[0], &l); r.err != nil {
			return 0, r.err
		}
		r.part.Reset(l.Data)
		r.left = r.left[1:]
	}
	return r.part.Read(p)
}

// stampFence keeps a command that was stamped before a restore from being appended after it. Its log time may be far
// ahead of the archive's.
type stampFence struct {
	appending sync.RWMutex
	closed    atomic.Int32 // how many restores keep it closed
	changes   atomic.Uint64
}

// close returns once no command with an earlier stamp can be appended any more.
func (f *stampFence) close() {
	f.appending.Lock()
	defer f.appending.Unlock()
	f.closed.Add(1)
}

func (f *stampFence) open() {
	f.changes.Add(1)
	f.closed.Add(-1)
}

func (f *stampFence) isClosed() bool { return f.closed.Load() > 0 }

// ticket must be called before a command is stamped.
func (f *stampFence) ticket() uint64 { return f.changes.Load() }

// pass calls add and returns true, unless the fence has been closed since the ticket was taken.
func (f *stampFence) pass(ticket uint64, add func()) bool {
	f.appending.RLock()
	defer f.appending.RUnlock()
	if f.isClosed() || ticket != f.changes.Load() {
		return false
	}
	add()
	return true
}

// fenceUntilNextEpoch is for a restore whose entry may still be applied. That has happened by the next epoch.
func (rs *restorer) fenceUntilNextEpoch() {
	rs.node.Leadership.RenewEpoch() // an epoch may have begun before the entry
	rs.leader.stamps.close()
	rs.node.Background.Go(func() {
		defer rs.leader.stamps.open()
		_, _, _ = rs.node.WaitConfirmed(context.Background()) // after an error, this node appends nothing more in this term
	})
}

// raft's log cannot skip indexes while it runs. So the store of a Replicated shows them with an offset, which a restore or
// a tick can raise. See "Indexes" in DESIGN.md.

// show returns the index that users see for one of raft's.
func (a *applier) show(index uint64) uint64 { return a.metadata.Load().ExternalIndex(index) }

// offsetForRestore returns the offset with which to continue from an archive, or 0 to keep the current one.
func (rs *restorer) offsetForRestore(ctx context.Context, archive ArchiveMeta) uint64 {
	if rs.applier.typed == nil || archive.Cluster == rs.applier.metadata.Load().Cluster {
		return 0
	}
	return rs.offsetBeyond(ctx, archive.Index)
}

// offsetForTick returns an offset for the first tick of several recovered nodes, or else 0.
func (rs *restorer) offsetForTick(ctx context.Context) uint64 {
	c := rs.applier.metadata.Load()
	if rs.applier.typed == nil || c == nil || c.RecoveredAt == 0 || c.RecoveredAt != rs.applier.applied.get() || len(rs.node.Servers()) == 1 {
		return 0
	}
	for i := c.RecoveredAt + 1; i <= rs.node.Raft.LastIndex(); i++ {
		var l raft.Log
		if rs.storage.Log.GetLog(i, &l) == nil && l.Type == raft.LogCommand { // an earlier tick has yet to be applied
			return 0
		}
	}
	return rs.offsetBeyond(ctx, 0)
}

// offsetBeyond returns an offset that leads far beyond both an index and this node's own. It returns 0 if watchers could then
// no longer change between the members.
func (rs *restorer) offsetBeyond(ctx context.Context, index uint64) uint64 {
	c := rs.applier.metadata.Load()
	if c.EffectiveDataFormat() == format.DataFormat1 && len(c.Offsets) == 0 {
		if id := rs.memberWithoutOffsets(ctx); id != "" {
			rs.log.Warn("raftstore: a member runs release 0.6.0 or earlier, so Watch cannot recognize the indexes of the old cluster; "+
				"make all watchers read the state again", "member", id)
			return 0
		}
	}
	return c.Offset().Add + index - min(index, rs.AppliedIndex()) + format.RandomIndexGap()
}

// memberWithoutOffsets returns a member that is known to ignore offsets, or "".
func (rs *restorer) memberWithoutOffsets(ctx context.Context) string {
	var unknown []raft.Server
	for _, srv := range rs.node.Servers() {
		if m, _ := rs.liveness.Member(string(srv.ID)); m.Hello.ID == "" {
			unknown = append(unknown, srv)
		} else if m.Hello.Formats.MaxSupported == 0 {
			return m.Hello.ID
		}
	}
	ctx, cancel := context.WithTimeout(ctx, rs.election.Timeout())
	defer cancel()
	for id, h := range rs.liveness.ProbeAll(ctx, unknown) { // a vote can arrive before the hello
		if h.Formats.MaxSupported == 0 {
			return id
		}
	}
	return ""
}

// alignOffsets repeats the highest offset whenever this node leads and a member has another. A node loses its offset
// with a snapshot that release 0.6.0 has written.
func (rs *restorer) alignOffsets() {
	_ = rs.RunWhileLeader(rs.node.Gate.Ctx, func(ctx context.Context, term uint64) error { // only fails when the node stops
		since := rs.applier.applied.get() // a restore ends ctx, so only this loop changes the offset from here on
		for retry.Sleep(ctx, liveness.EchoInterval) {
			offset, differ := rs.highestOffset(format.Position{Term: term, Index: since})
			if differ && rs.leader.restoring.Acquire(ctx) == nil { // a tick would drop the parts of a restore
				_, _ = rs.node.Commit(ctx, format.NoOp(offset)) // the next round checks the result
				rs.leader.restoring.Unlock()
				since = rs.applier.applied.get()
			}
		}
		return nil
	})
}

// highestOffset compares the offsets of the members that have applied an entry.
func (rs *restorer) highestOffset(since format.Position) (highest uint64, differ bool) {
	highest = rs.applier.metadata.Load().Offset().Add
	for _, srv := range rs.node.Servers() {
		m, _ := rs.liveness.Member(string(srv.ID))
		if f := m.Eligibility; f != nil && f.AppliedTerm == since.Term && f.Applied >= since.Index && f.Offset != highest {
			if highest > 0 && f.Offset > 0 { // the higher one may be from before a recovery by 0.6.0
				return max(highest, f.Offset) + format.RandomIndexGap(), true
			}
			highest, differ = max(highest, f.Offset), true
		}
	}
	return highest, differ
}

const offsetPrefix = `{"indexOffset":`

// offsetNotice tells the machine of a Replicated its offset. It goes through Apply, because an offline command may have
// wrapped the machine. It has no term, so no entry of the log can pass for it.
func offsetNotice(index, offset uint64) Entry {
	return Entry{Index: index + offset, Data: fmt.Appendf(nil, "%s%d}", offsetPrefix, offset)}
}

func parseOffsetNotice(e Entry) (offset uint64, ok bool) {
	if e.Term != 0 || !bytes.HasPrefix(e.Data, []byte(offsetPrefix)) {
		return 0, false
	}
	offset, err := strconv.ParseUint(string(bytes.TrimSuffix(e.Data[len(offsetPrefix):], []byte("}"))), 10, 64)
	return offset, err == nil
}
