package raftstore

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// A backup is normally one of raft's snapshots, taken for the purpose and converted into an archive (see archive.go). A
// node whose disk is full can neither write a snapshot nor follow the log. But its backups usually go to another disk, and
// are never more needed. Such a node therefore fetches the leader's state, or encodes its own in memory.
//
// In every case, the state includes all commands that were acknowledged before the backup began. If the node cannot be sure
// of that, the backup fails, because an outdated one would replace better ones.

// archiver takes the snapshots for backups, and writes their archives.
type archiver struct {
	cfg        *Config
	node       *raftnode.Node
	storage    *storage.Storage
	mux        *network.Mux
	peers      *peerrpc.Client
	membership *membership.Manager
	applier    *applier
	findings   *findings
	forwarder  *forwarder
	reader     *reader
	builds     *buildGuard
	compactor  *compactor

	snapshotFailure atomic.Pointer[error] // the outcome of the latest snapshot for a backup; see Sidecar.SnapshotFailure
}

// SaveSnapshot writes the state to w as an archive, which RestoreSnapshot can
// read on any cluster with the same machine. It includes everything acknowledged
// before the call. With Config.EncryptionKeyFile, it is encrypted with the first key
// of this node. It also works while this node's disk is full.
func (s *Store) SaveSnapshot(ctx context.Context, w io.Writer) error {
	return s.Sidecar().SaveSnapshot(ctx, w, nil)
}

// saveSnapshot implements SaveSnapshot and its variants in Sidecar.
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
	out := &labeledWriter{keys: ar.storage.Dir.Keys, dst: cancelableWriter{ctx, w}}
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

// archiveSource is a state that is ready to be written as an unencrypted archive. Its user calls write at most once, and
// then close.
type archiveSource struct {
	write   func(io.Writer, ArchiveContents) error
	close   func()
	fetched []byte // the encoded state if it is from another node, or else nil
}

// openArchive returns a state that includes everything acknowledged so far.
func (ar *archiver) openArchive(ctx context.Context) (archiveSource, error) {
	if ar.storage.Problem() != "" {
		return ar.archiveWithoutDisk(ctx)
	}
	if _, err := ar.reader.awaitCommitted(ctx); err != nil {
		return archiveSource{}, err
	}
	leader, err := ar.forwarder.otherLeader()
	if ar.applier.builds().ForeignFrom != 0 || ar.builds.differs() || (err == nil && ar.findings.isOutvoted()) {
		if err != nil {
			return archiveSource{}, err
		}
		return ar.fetchArchive(ctx, leader) // this node may have another state
	}
	id, err := ar.compactor.takeSnapshot(ctx)
	if ctx.Err() == nil { // a caller that gives up says nothing about the disk
		ar.snapshotFailure.Store(new(err)) // a copy, because err is assigned again below
	}
	// If neither the caller, nor a shutdown, nor the machine has caused the failure, the disk may be full.
	if err != nil && ctx.Err() == nil && ar.node.Gate.Ctx.Err() == nil && ar.applier.snapshotErr.Load() == nil {
		return ar.archiveFromMemory(ctx)
	}
	if err != nil {
		return archiveSource{}, err
	}
	return ar.archiveFromDisk(ctx, id)
}

// archiveFromDisk opens a snapshot. Another goroutine reads the files, so that ctx also ends the wait for a disk that hangs.
func (ar *archiver) archiveFromDisk(ctx context.Context, id string) (archiveSource, error) {
	r, w := io.Pipe()
	var meta *raft.SnapshotMeta // set before the first byte is written
	go func() {
		defer context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })()
		opened, file, err := ar.storage.Snapshots.Open(id)
		if err == nil {
			meta = opened
			_, err = io.Copy(w, file)
			file.Close()
		}
		w.CloseWithError(err)
	}()
	state := bufio.NewReader(r)
	if _, err := state.Peek(1); err != nil {
		return archiveSource{}, fmt.Errorf("raftstore: open snapshot: %w", err)
	}
	return archiveSource{
		write: func(w io.Writer, c ArchiveContents) error {
			return writeSnapshot(w, ArchiveMeta{Machine: ar.cfg.MachineName, Contents: c}, meta, state)
		},
		close: func() { r.Close() },
	}, nil
}

// archiveTimeout is how long the transfer of a state between members may take.
const archiveTimeout = 10 * time.Minute

// archiveWithoutDisk is openArchive for a node that cannot write its log. It returns the leader's state. If no other node
// is known to lead, it returns this node's own state, provided that it is sound, and nothing was acknowledged beyond it.
func (ar *archiver) archiveWithoutDisk(ctx context.Context) (archiveSource, error) {
	if leader, err := ar.forwarder.otherLeader(); err == nil {
		return ar.fetchArchive(ctx, leader)
	}
	if ar.applier.builds().ForeignFrom != 0 || ar.findings.isOutvoted() {
		return archiveSource{}, fmt.Errorf("%w: this node's state may differ from the last leader's, so ask another node", ErrNoLeader)
	}
	if !ar.hasAllAcknowledged(ctx) {
		return archiveSource{}, fmt.Errorf("%w: this node may be missing recent commands, because %s", ErrNoLeader, ar.storage.Problem())
	}
	return ar.archiveFromMemory(ctx)
}

// hasAllAcknowledged reports whether this node is known to have applied every acknowledged command. Each such command is
// stored on a majority, and any two majorities overlap. So it is enough that the logs of a majority end no later than what
// this node has applied.
func (ar *archiver) hasAllAcknowledged(ctx context.Context) bool {
	logEnd := ar.node.Position()
	if ar.node.Raft.AppliedIndex() < logEnd.Index || ar.membership.CheckAdmitted() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, network.HandshakeTimeout)
	defer cancel()
	voters := ar.node.Voters()
	agreeing := 0
	for _, srv := range voters {
		if string(srv.ID) == ar.node.ID {
			agreeing++
			continue
		}
		reply, err := ar.peers.Call(ctx, raftnode.PeerOf(srv), "Position", peerrpc.Request{})
		// A node with an empty log may have lost its data, so it does not count.
		if err == nil && reply.Index > 0 && !logEnd.Before(format.Position{Term: reply.Term, Index: reply.Index}) {
			agreeing++
		}
	}
	return agreeing > len(voters)/2
}

// archiveFromMemory encodes the state that this node has applied, without using the disk. No command is applied meanwhile.
func (ar *archiver) archiveFromMemory(ctx context.Context) (archiveSource, error) {
	a := ar.applier
	if err := a.inUse.Acquire(ctx); err != nil {
		return archiveSource{}, err
	}
	defer a.inUse.Unlock()
	if err := a.unusable(); err != nil {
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

// archiveOf returns the archiveSource for a state that is already encoded in memory.
func archiveOf(meta ArchiveMeta, state []byte) archiveSource {
	return archiveSource{
		write: func(w io.Writer, c ArchiveContents) error {
			meta.Contents = c
			return WriteArchive(w, meta, bytes.NewReader(state))
		},
		close: func() {},
	}
}

// fetchArchive receives the leader's state into memory, and verifies it. The other end is serveArchive.
func (ar *archiver) fetchArchive(ctx context.Context, leader raftnode.Peer) (archiveSource, error) {
	ctx, cancel := context.WithTimeout(ctx, archiveTimeout)
	defer cancel()
	var state bytes.Buffer
	var meta ArchiveMeta
	conn, err := ar.mux.Dial(ctx, network.KindArchive, leader.Addr, leader.ID)
	if err == nil {
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		meta, err = readArchive(conn, &state, ar.cfg.MachineName)
	}
	if err != nil { // don't wrap an ErrBadSnapshot: the caller has passed no archive
		return archiveSource{}, fmt.Errorf("%w: this node is behind, and %s did not send its state: %v", ErrNoLeader, leader.ID, err.Error())
	}
	archive := archiveOf(meta, state.Bytes())
	archive.fetched = state.Bytes()
	return archive, nil
}

// serveArchive sends this node's state to a member that cannot write its log, or whose own state may differ. To decline, it sends
// nothing.
func (ar *archiver) serveArchive(conn net.Conn, from string) {
	if !ar.node.Gate.Enter() {
		return
	}
	defer ar.node.Gate.Leave()
	// If this node's disk fails too, openArchive would pass the request on. And a state that was found to differ from the
	// others' must not become a backup.
	if ar.storage.Problem() != "" || ar.findings.problemOf(ar.node.ID) != "" {
		return
	}
	ctx, cancel := context.WithTimeout(ar.node.Gate.Ctx, archiveTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	archive, err := ar.openArchive(ctx)
	if err == nil {
		defer archive.close()
		err = archive.write(conn, ArchiveContents{})
	}
	if err != nil {
		ar.node.Logger.Warn("raftstore: could not send the state for a member's backup", "member", from, "error", err)
	}
}
