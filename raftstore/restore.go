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
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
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
