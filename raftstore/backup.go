package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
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

// A node whose disk is full can neither write a snapshot nor follow the log. But its backups usually go to another disk,
// and are never more needed. They must not be outdated, or they would replace better ones.

// archiveLimit is how long the transfer of a state between members may take.
const archiveLimit = 10 * time.Minute

// archiveWithoutDisk returns the leader's state, or this node's own if the cluster has stopped there.
func (ar *archiver) archiveWithoutDisk(ctx context.Context) (archiveSource, error) {
	if leader, err := ar.forwarder.otherLeader(); err == nil {
		return ar.fetchArchive(ctx, leader)
	}
	if !ar.hasEverything(ctx) {
		return archiveSource{}, fmt.Errorf("%w: this node may be missing recent commands, because %s", ErrNoLeader, ar.storage.Problem())
	}
	return ar.archiveFromMemory(ctx)
}

// hasEverything reports whether this node has applied every acknowledged command. A majority has stored each, so that is
// the case if a majority has nothing beyond what this node has applied.
func (ar *archiver) hasEverything(ctx context.Context) bool {
	own := ar.node.Position()
	if ar.node.Raft.AppliedIndex() < own.Index || ar.membership.CheckAdmitted() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, network.HandshakeTimeout)
	defer cancel()
	voters := ar.node.Voters()
	agreeing := 0
	for _, srv := range voters {
		if string(srv.ID) == ar.cfg.NodeID {
			agreeing++
			continue
		}
		r, err := ar.peers.Call(ctx, raftnode.PeerOf(srv), "Position", wire.Request{})
		// A node with an empty log may have lost its data. A failed call has index 0 too, so that check also covers err.
		if err == nil && r.Index > 0 && !own.Before(format.Position{Term: r.Term, Index: r.Index}) {
			agreeing++
		}
	}
	return agreeing > len(voters)/2
}

// archiveFromMemory returns the state that this node has applied. Commands wait while it is encoded.
func (ar *archiver) archiveFromMemory(ctx context.Context) (archiveSource, error) {
	a := ar.applier
	if err := a.acquire(ctx); err != nil {
		return archiveSource{}, err
	}
	defer a.release()
	if err := a.whyHalted(); err != nil {
		return archiveSource{}, err
	}
	snapshot, err := a.machine.Snapshot()
	if err != nil {
		return archiveSource{}, err
	}
	defer snapshot.Release()
	var state bytes.Buffer
	if _, err := snapshot.WriteTo(&state); err != nil {
		return archiveSource{}, err
	}
	meta := ArchiveMeta{Machine: ar.cfg.MachineName, Index: a.applied.get(), Term: a.appliedTerm.get(), Size: int64(state.Len())}
	meta.setCluster(a.metadata.Load())
	return archiveOf(meta, state.Bytes()), nil
}

func archiveOf(meta ArchiveMeta, state []byte) archiveSource {
	return archiveSource{
		write: func(w io.Writer, c ArchiveContents) error {
			meta.Contents = c
			return WriteArchive(w, meta, bytes.NewReader(state))
		},
		close: func() {},
	}
}

func (ar *archiver) fetchArchive(ctx context.Context, leader raftnode.Peer) (archiveSource, error) {
	ctx, cancel := context.WithTimeout(ctx, archiveLimit)
	defer cancel()
	var state bytes.Buffer
	var meta ArchiveMeta
	conn, err := ar.mux.Dial(ctx, network.KindArchive, leader.Addr, leader.ID)
	if err == nil {
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		meta, err = readArchive(conn, &state, ar.cfg.MachineName)
	}
	if err != nil { // not wrapped, because the caller has no archive that could be bad
		return archiveSource{}, fmt.Errorf("%w: this node is behind, and %s did not send its state: %v", ErrNoLeader, leader.ID, err.Error())
	}
	archive := archiveOf(meta, state.Bytes())
	archive.fetched = state.Bytes()
	return archive, nil
}

// serveArchive sends the state to a member that cannot write its log.
func (ar *archiver) serveArchive(conn net.Conn, from string) {
	if !ar.node.Gate.Enter() {
		return
	}
	defer ar.node.Gate.Leave()
	// If this node's disk fails too, it must not pass the request on. openArchive itself never returns an outdated state.
	if ar.storage.Problem() != "" || ar.verifier.findings.of(ar.cfg.NodeID) != "" {
		return
	}
	ctx, cancel := context.WithTimeout(ar.node.Gate.Ctx, archiveLimit)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	archive, err := ar.openArchive(ctx)
	if err == nil {
		defer archive.close()
		err = archive.write(conn, ArchiveContents{})
	}
	if err != nil {
		ar.log.Warn("raftstore: could not send the state for a member's backup", "member", from, "error", err)
	}
}
