package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// SaveSnapshot writes the state to w as an archive, which RestoreSnapshot can
// read on any cluster with the same machine. It includes everything acknowledged
// before the call. With Config.EncryptionKeyFile, it is encrypted with the first key
// of this node. It also works while this node's disk is full.
func (s *Store) SaveSnapshot(ctx context.Context, w io.Writer) error {
	return s.Sidecar().SaveSnapshot(ctx, w, nil)
}

func (s *Store) saveSnapshot(ctx context.Context, w io.Writer, describe ArchiveDescriber) (err error) {
	defer exportError(&err)
	if !s.node.Gate.Enter() {
		return ErrClosed
	}
	defer s.node.Gate.Leave()
	archive, err := s.openArchive(ctx)
	if err != nil {
		return err
	}
	defer archive.close()
	contents, trailer, err := describe(archive.fetched)
	if err != nil {
		return err
	}
	out := &labeledWriter{keys: s.storage.Dir.Keys, to: cancelableWriter{ctx, w}}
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
func (s *Store) openArchive(ctx context.Context) (archiveSource, error) {
	if s.storage.Problem() != "" {
		return s.archiveWithoutDisk(ctx)
	}
	if _, err := s.Linearize(ctx); err != nil {
		return archiveSource{}, err
	}
	id, err := s.takeSnapshot(ctx)
	if ctx.Err() == nil { // a caller that gives up says nothing about the disk
		s.snapshotFailure.Store(new(err)) // a copy, because err is assigned again below
	}
	if err != nil && ctx.Err() == nil && s.node.Gate.Open.Err() == nil && s.applier.snapshotErr.Load() == nil { // the disk may be full
		return s.archiveFromMemory(ctx)
	}
	if err != nil {
		return archiveSource{}, err
	}
	meta, rc, err := s.storage.Snapshots.Open(id)
	if err != nil {
		return archiveSource{}, fmt.Errorf("raftstore: open snapshot: %w", err)
	}
	return archiveSource{
		write: func(w io.Writer, c ArchiveContents) error {
			return writeSnapshot(w, ArchiveMeta{Machine: s.cfg.MachineName, Contents: c}, meta, rc)
		},
		close: func() { rc.Close() },
	}, nil
}

// takeSnapshot makes raft take a snapshot and returns the id of the newest one.
func (s *Store) takeSnapshot(ctx context.Context) (string, error) {
	for {
		disturbed, applied := s.applier.disturbed.Load(), s.applier.applied.get()
		err := s.node.Await(ctx, func() error { return s.node.Wait(s.node.Raft.Snapshot()) })
		if err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot) {
			break
		}
		if ctx.Err() != nil || s.applier.disturbed.Load() == disturbed {
			return "", s.applier.snapshotCause(err)
		}
		if s.applier.parts.Load() != nil { // until the restore ends, every snapshot is refused
			if err := s.applier.applied.wait(ctx, applied+1, s.node.Closing); err != nil {
				return "", err
			}
		}
	}
	list, err := s.storage.Snapshots.List()
	if err != nil {
		return "", fmt.Errorf("raftstore: list snapshots: %w", err)
	}
	if len(list) == 0 {
		return "", errors.New("raftstore: nothing to save yet")
	}
	return list[0].ID, nil
}
