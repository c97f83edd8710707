package raftstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// A restore goes through the log like any command. The leader appends the archive's state in chunks, and then a final entry
// that makes every node replace its state with those chunks. Raft's own Restore is not used, because it writes a snapshot
// before any other node has it: after a power failure, the node would come back with a state that the others have never
// seen.
//
// The code relies on these invariants:
//
//   - Only the final entry changes the state, so the restore commits entirely or not at all, even if nodes crash.
//   - The chunks stay in the log until the final entry reads them, because no node takes a snapshot in between
//     (applier.Snapshot).
//   - Chunks of different restores never mix. The leader runs one restore at a time, and each ends with a new epoch, whose
//     no-op entry discards any chunks that are left.
//   - No leader task sees both the old state and the new one, because the epoch ends before the final entry is appended.
//   - No command with a timestamp from the old state follows the final entry (stampFence).

// restorer replaces the cluster's state with that of an archive, and keeps the indexes of the two histories apart.
type restorer struct {
	cfg        *Config
	node       *raftnode.Node
	storage    *storage.Storage
	liveness   *liveness.Monitor
	membership *membership.Manager
	applier    *applier
	leader     *leaderState
	succession *succession
	versions   *versions
}

// restoreChunkSize is the size of a chunk in bytes. It is small, because the log cache holds many entries.
const restoreChunkSize = 256 << 10

// RestoreSnapshot replaces the state of the whole cluster with an archive. It can
// be called on any node with a vote, which then becomes the leader. The archive
// is checked completely before anything changes. All leader tasks end before the
// change and start again from the restored state. A Replicated with outboxes is
// then paused; see PlanResume.
//
// Errors: *KeyError if this node lacks the key of the archive, ErrBadSnapshot, ErrWrongVersion,
// ErrTooOld, ErrCannotPause, errors from PrepareRestore, ErrNotLeader, ErrNoLeader, ErrClosed, the ctx error and disk
// errors (nothing has changed; try again), ErrOutcomeUnknown.
func (s *Store) RestoreSnapshot(ctx context.Context, r io.Reader) error {
	return s.restorer.restoreSnapshot(ctx, r, nil, false)
}

// RestoreAllowingUnpaused is RestoreSnapshot without ErrCannotPause. The caller accepts that effects are repeated at once if a
// member on release 0.9.0 leads.
func (s *Store) RestoreAllowingUnpaused(ctx context.Context, r io.Reader) error {
	return s.restorer.restoreSnapshot(ctx, r, nil, true)
}

// restoreSnapshot implements RestoreSnapshot. It makes every check that could reject the archive before it appends
// anything.
func (rs *restorer) restoreSnapshot(ctx context.Context, r io.Reader, trailer TrailerReader, allowUnpaused bool) (err error) {
	defer exportError(&err)
	if !rs.node.Gate.Enter() {
		return ErrClosed
	}
	defer rs.node.Gate.Leave()
	archive, meta, err := rs.spoolArchive(cancelableReader{ctx, io.NopCloser(r)}, trailer)
	if err != nil {
		return cmp.Or(ctx.Err(), err) // an archive that was not read to its end is not bad
	}
	defer archive.Close()
	if meta.Version > rs.cfg.Version {
		return fmt.Errorf("%w: the archive needs command version %d, but this release has %d", ErrTooOld, meta.Version, rs.cfg.Version)
	}
	if err := rs.leader.restoreLock.Acquire(ctx); err != nil { // the chunks of two restores must not mix
		return err
	}
	defer rs.leader.restoreLock.Unlock()
	term, err := rs.becomeLeader(ctx)
	if err != nil {
		return err
	}
	metadata := rs.applier.metadata.Load()
	if metadata.Version < rs.cfg.Version {
		return fmt.Errorf("%w: some members run an earlier release; upgrade them first", ErrTooOld)
	}
	if meta.DataFormat > metadata.EffectiveDataFormat() {
		return fmt.Errorf("%w: the archive is from a program that uses Replicate", ErrWrongVersion)
	}
	state, err := rs.applier.machine.PrepareRestore(meta, metadata.Cluster, archive)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBadSnapshot, err)
	}
	defer state.Release()
	if !allowUnpaused {
		if err := rs.versions.checkAllPause(ctx); err != nil {
			return fmt.Errorf("%w, or accept that with --allow-unpaused or RestoreAllowingUnpaused; nothing was restored", err)
		}
	}
	return rs.replaceState(ctx, term, metadata.EffectiveDataFormat(), state, rs.offsetForRestore(meta))
}

// spoolArchive verifies an archive, and returns its state. Until the caller closes it, the state is in a temporary file in
// the data directory, encrypted with this node's key if it has one.
func (rs *restorer) spoolArchive(r io.Reader, trailer TrailerReader) (_ *storage.EncryptedFile, meta ArchiveMeta, err error) {
	f, err := os.CreateTemp(rs.storage.Dir.Path, storage.RestoreFilePattern)
	if err != nil {
		return nil, meta, fmt.Errorf("raftstore: restore: %w", err)
	}
	defer f.Close()
	defer os.Remove(f.Name()) // the caller's open file stays readable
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

// becomeLeader makes this node the leader, and returns the term of its confirmed epoch. Another node may win the election
// that follows a handover, so it tries again until ctx ends.
func (rs *restorer) becomeLeader(ctx context.Context) (term uint64, _ error) {
	for {
		_, term, err := rs.node.WaitConfirmed(ctx)
		if !errors.Is(err, ErrNotLeader) {
			return term, err
		}
		err = rs.succession.transfer(ctx, requested, rs.node.ID)
		if !retry.Sleep(ctx, time.Millisecond) { // this node may not know of the new leader yet
			return 0, ctx.Err()
		}
		if err != nil && !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrOutcomeUnknown) {
			return 0, err
		}
		if err := rs.node.WaitLeader(ctx); err != nil {
			return 0, err
		}
	}
}

// replaceState appends state to the log in chunks, and then commits the final entry. term is the term in which this node
// leads, and offset is the new offset of the external indexes, or 0 to keep it. The caller holds restoreLock.
func (rs *restorer) replaceState(ctx context.Context, term uint64, dataFormat uint32, state io.WriterTo, offset uint64) error {
	// Whatever happens, begin a new epoch. That restarts the leader's tasks, and its no-op entry discards the chunks of a
	// failed restore.
	defer rs.node.Leadership.RenewEpoch()
	chunks := &chunkWriter{ctx: ctx, node: rs.node, term: term}
	if _, err := state.WriteTo(chunks); err != nil {
		return err
	}
	if err := chunks.flush(); err != nil {
		return err
	}
	// An epoch can also begin within a term. Its no-op entry has then discarded the first chunks, and the rest would pass
	// for the whole state.
	if recorded := rs.applier.restoreChunks.Load(); recorded == nil || len(recorded.indexes) != chunks.count {
		return rs.node.NotLeaderError()
	}
	// Stop everything that depends on the old state: first the leader's tasks, and then the commands that have its
	// timestamps.
	rs.node.Leadership.EndEpoch(ctx)
	rs.leader.fence.close()
	defer rs.leader.fence.open()
	if err := ctx.Err(); err != nil { // EndEpoch may have given up on the tasks
		return err
	}
	result, err := rs.node.Commit(ctx, format.Restore{Version: rs.membership.MinVersion(), DataFormat: dataFormat, Offset: offset}.Entry())
	switch rejection, _ := result.(error); {
	case errors.Is(err, ErrClosed):
		return err
	case err != nil && ctx.Err() != nil:
		rs.fenceUntilNextEpoch()
		return errs.OutcomeUnknown(ctx.Err())
	case err != nil:
		return rs.node.ClassifyProposeError(err)
	case errors.Is(rejection, errChunksGone):
		return rs.node.NotLeaderError()
	default:
		return rejection
	}
}

// chunkWriter appends its input to the log in chunks of restoreChunkSize, as long as this node is the leader in term. It
// waits until each chunk is applied before it accepts more.
type chunkWriter struct {
	ctx   context.Context
	node  *raftnode.Node
	term  uint64
	buf   []byte
	count int // chunks that have been applied
}

// Write buffers p, and commits each chunk that it completes. The caller must call flush for the remainder.
func (w *chunkWriter) Write(p []byte) (int, error) {
	n := len(p)
	for len(w.buf)+len(p) >= restoreChunkSize {
		fits := restoreChunkSize - len(w.buf)
		w.buf, p = append(w.buf, p[:fits]...), p[fits:]
		if err := w.flush(); err != nil {
			return 0, err
		}
	}
	w.buf = append(w.buf, p...)
	return n, nil
}

// flush commits the buffer as a chunk, even if it is empty. If it fails, the restore has had no effect, so no error has an
// unknown outcome.
func (w *chunkWriter) flush() error {
	term, err := w.node.Commit(w.ctx, raft.Log{Data: w.buf, Extensions: []byte{format.EntryRestoreChunk}})
	w.buf = nil // don't reuse it, because the log cache keeps it
	termChanged := err == nil && term != w.term
	switch {
	case termChanged, errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipLost):
		return w.node.NotLeaderError()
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

// chunkList is the applier's record of the chunks that a restore in progress has committed.
type chunkList struct {
	term    uint64
	indexes []uint64 // the log indexes of the chunks' entries, in order
}

// The reasons, other than a bad archive, for which a final entry leaves the state unchanged. All nodes find the same one.
var (
	errChunksGone     = errors.New("raftstore: the parts of the restore are gone")
	errFormatSwitched = errors.New("raftstore: the cluster switched its data format during the restore, and nothing was restored; try again")
)

// recordChunk applies a chunk's entry by remembering its index. A restore never spans terms, so chunks of an earlier term
// are discarded.
func (a *applier) recordChunk(entry *raft.Log) {
	chunks := a.restoreChunks.Load()
	if chunks == nil || chunks.term != entry.Term {
		chunks = &chunkList{term: entry.Term}
	}
	a.restoreChunks.Store(&chunkList{entry.Term, append(chunks.indexes, entry.Index)})
}

// applyRestore applies the final entry of a restore: it replaces the state with the recorded chunks, which it reads from
// the log again. It returns nil, or why the state is unchanged.
//
// All nodes must come to the same result. So a failure that may be particular to this node, such as an unreadable log or a
// release whose types cannot hold the state, halts the applier instead of letting it go on with the old state.
func (a *applier) applyRestore(entry *raft.Log) error {
	chunks := a.restoreChunks.Swap(nil)
	if a.origin.switchBegin.Load() != 0 || chunks == nil || chunks.term != entry.Term { // the chunks may be those of a switch
		return errChunksGone
	}
	// Chunks from before a switch of data formats would take the machine back to the old format. Only stored logs have them.
	if format.DecodeRestore(entry.Data).DataFormat < a.metadata.Load().EffectiveDataFormat() {
		return errFormatSwitched
	}
	r := chunkReader{log: a.log, remaining: chunks.indexes}
	err := a.restoreMachine(&r, entry.Index)
	if r.err != nil {
		a.halt(fmt.Errorf("raftstore: restore: %w", r.err))
	}
	if errors.Is(err, ErrDataLoss) {
		a.halt(fmt.Errorf("the archive restored at log entry %d: %w", a.externalIndex(entry.Index), err))
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBadSnapshot, err)
	}
	if metadata := a.metadata.Load(); metadata != nil {
		next := *metadata
		next.RestoredAt = entry.Index
		next.Builds.ForeignFrom = 0
		a.metadata.Store(&next)
	}
	a.trackReplacement(entry.Index)
	a.restores.Add(1)
	return nil
}

// chunkReader reads the state of a restore or a switch from the log, one chunk at a time.
type chunkReader struct {
	log       raft.LogStore
	remaining []uint64 // indexes of the chunks that have not been loaded yet
	chunk     bytes.Reader
	steps     *atomic.Uint64 // counts the chunks that have been loaded, unless it is nil
	err       error          // from reading the log, as opposed to an error of the machine
}

// Read reads from the current chunk, and loads the next one from the log when that is used up.
func (r *chunkReader) Read(p []byte) (int, error) {
	for r.chunk.Len() == 0 {
		if len(r.remaining) == 0 {
			return 0, io.EOF
		}
		var entry raft.Log
		if r.err = r.log.GetLog(r.remaining[0], &entry); r.err != nil {
			return 0, r.err
		}
		r.chunk.Reset(entry.Data)
		r.remaining = r.remaining[1:]
		if r.steps != nil {
			r.steps.Add(1)
		}
	}
	return r.chunk.Read(p)
}

// stampFence keeps a command that was stamped before a restore from being appended after it. Its log time may be far ahead
// of the archive's, and would drag the restored state's clock along.
//
// A proposer takes a ticket before it stamps, and appends through runIfOpen. The restore closes the fence before it appends
// its final entry, and opens it once that entry is applied or has failed.
type stampFence struct {
	appending  sync.RWMutex  // held for reading by runIfOpen, so that close can wait for it
	closed     atomic.Int32  // how many calls of close have not been followed by open
	generation atomic.Uint64 // incremented by open, which invalidates all earlier tickets
}

// close closes the fence. When it returns, every command that has passed is already in raft's queue.
func (f *stampFence) close() {
	f.appending.Lock()
	defer f.appending.Unlock()
	f.closed.Add(1)
}

// open undoes one call of close. It invalidates the tickets first, so that none of them can find the fence open.
func (f *stampFence) open() {
	f.generation.Add(1)
	f.closed.Add(-1)
}

func (f *stampFence) isClosed() bool { return f.closed.Load() > 0 }

// ticket returns the value to pass to runIfOpen. It must be called before the command is stamped.
func (f *stampFence) ticket() uint64 { return f.generation.Load() }

// runIfOpen calls add and returns true, unless the fence has been closed at any time since the ticket was taken.
func (f *stampFence) runIfOpen(ticket uint64, add func()) bool {
	f.appending.RLock()
	defer f.appending.RUnlock()
	if f.isClosed() || ticket != f.generation.Load() {
		return false
	}
	add()
	return true
}

// fenceUntilNextEpoch keeps the fence closed after a restore has given up waiting for its final entry, which may still be
// applied. Once a later epoch is confirmed, that has happened or never will.
func (rs *restorer) fenceUntilNextEpoch() {
	rs.node.Leadership.RenewEpoch() // the current epoch may have begun before the final entry
	rs.leader.fence.close()
	rs.node.Background.Go(func() {
		defer rs.leader.fence.open()
		_, _, _ = rs.node.WaitConfirmed(context.Background()) // after an error, this node appends nothing more in this term
	})
}
