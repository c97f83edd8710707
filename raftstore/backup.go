package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// archiver takes the snapshots for backups, and writes their archives.
type archiver struct {
	*Store
	snapshotFailure atomic.Pointer[error] // of the latest snapshot for an archive
}

// SaveSnapshot writes the state to w as an archive, which RestoreSnapshot can
// read on any cluster with the same machine. It includes everything acknowledged
// before the call. With Config.EncryptionKeyFile, it is encrypted with the first key
// of this node. It also works while this node's disk is full.
func (s *Store) SaveSnapshot(ctx context.Context, w io.Writer) error {
	return s.Sidecar().SaveSnapshot(ctx, w, nil)
}

func (ar *archiver) saveSnapshot(ctx context.Context, w io.Writer, describe ArchiveDescriber) (err error) {
	defer exportError(&err)
	if !ar.node.Gate.Enter() {
		return ErrClosed
	}
	defer ar.node.Gate.Leave()
	archive, err := ar.openArchive(ctx)
	if err != nil {
		return err
	}
	defer archive.close()
	contents, trailer, err := describe(archive.fetched)
	if err != nil {
		return err
	}
	out := &labeledWriter{keys: ar.storage.Dir.Keys, to: cancelableWriter{ctx, w}}
	if err := archive.write(out, contents); err != nil {
		return err
	}
	if trailer != nil {
		if err := trailer(out, archive.fetched); err != nil {
			return err
		}
	}
	return out.Close()
}

// archiveSource is a state that is ready to be written as an archive.
type archiveSource struct {
	write   func(io.Writer, ArchiveContents) error
	close   func()
	fetched []byte // the state, if it is from another node
}

// openArchive returns a state that includes everything acknowledged so far.
func (ar *archiver) openArchive(ctx context.Context) (archiveSource, error) {
	if ar.storage.Problem() != "" {
		return ar.archiveWithoutDisk(ctx)
	}
	if _, err := ar.Linearize(ctx); err != nil {
		return archiveSource{}, err
	}
	id, err := ar.takeSnapshot(ctx)
	if ctx.Err() == nil { // a caller that gives up says nothing about the disk
		ar.snapshotFailure.Store(new(err)) // a copy, because err is assigned again below
	}
	if err != nil && ctx.Err() == nil && ar.node.Gate.Ctx.Err() == nil && ar.applier.snapshotErr.Load() == nil { // the disk may be full
		return ar.archiveFromMemory(ctx)
	}
	if err != nil {
		return archiveSource{}, err
	}
	meta, rc, err := ar.storage.Snapshots.Open(id)
	if err != nil {
		return archiveSource{}, fmt.Errorf("raftstore: open snapshot: %w", err)
	}
	return archiveSource{
		write: func(w io.Writer, c ArchiveContents) error {
			return writeSnapshot(w, ArchiveMeta{Machine: ar.cfg.MachineName, Contents: c}, meta, rc)
		},
		close: func() { rc.Close() },
	}, nil
}

// takeSnapshot makes raft take a snapshot and returns the id of the newest one.
func (ar *archiver) takeSnapshot(ctx context.Context) (string, error) {
	for {
		disturbed, applied := ar.applier.disturbed.Load(), ar.applier.applied.get()
		err := ar.node.AwaitRequest(ctx, func() error { return ar.node.WaitFuture(ar.node.Raft.Snapshot()) })
		if err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot) {
			break
		}
		if ctx.Err() != nil || ar.applier.disturbed.Load() == disturbed {
			return "", ar.applier.snapshotCause(err)
		}
		if ar.applier.parts.Load() != nil { // until the restore ends, every snapshot is refused
			if err := ar.applier.applied.wait(ctx, applied+1, ar.node.Closing); err != nil {
				return "", err
			}
		}
	}
	list, err := ar.storage.Snapshots.List()
	if err != nil {
		return "", fmt.Errorf("raftstore: list snapshots: %w", err)
	}
	if len(list) == 0 {
		return "", errors.New("raftstore: nothing to save yet")
	}
	return list[0].ID, nil
}
