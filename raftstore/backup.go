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
// of this node.
func (s *Store) SaveSnapshot(ctx context.Context, w io.Writer) (err error) {
	defer exportError(&err)
	if _, err := s.Linearize(ctx); err != nil {
		return err
	}
	if !s.gate.enter() {
		return ErrClosed
	}
	defer s.gate.leave()
	id, err := s.takeSnapshot(ctx)
	if err != nil {
		return err
	}
	meta, rc, err := s.storage.snaps.Open(id)
	if err != nil {
		return fmt.Errorf("raftstore: open snapshot: %w", err)
	}
	defer rc.Close()
	out, err := s.storage.dir.keys.writer(w)
	if err != nil {
		return err
	}
	if err := writeSnapshot(out, s.cfg.MachineName, meta, rc); err != nil {
		return err
	}
	return out.Close()
}

// takeSnapshot makes raft take a snapshot and returns the id of the newest one.
func (s *Store) takeSnapshot(ctx context.Context) (string, error) {
	for {
		disturbed, applied := s.fsm.disturbed.Load(), s.fsm.applied.get()
		err := s.await(ctx, s.raft.Snapshot())
		if err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot) {
			break
		}
		if ctx.Err() != nil || s.fsm.disturbed.Load() == disturbed {
			return "", s.fsm.whyUnsaved(err)
		}
		if s.fsm.parts.Load() != nil { // until the restore ends, every snapshot is refused
			if err := s.fsm.applied.wait(ctx, applied+1, s.closing); err != nil {
				return "", err
			}
		}
	}
	list, err := s.storage.snaps.List()
	if err != nil {
		return "", fmt.Errorf("raftstore: list snapshots: %w", err)
	}
	if len(list) == 0 {
		return "", errors.New("raftstore: nothing to save yet")
	}
	return list[0].ID, nil
}
