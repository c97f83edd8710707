package raftstore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// A node whose disk is full can neither write a snapshot nor follow the log. But its backups usually go to another disk,
// and are never more needed. They must not be outdated, or they would replace better ones.

// archiveLimit is how long the transfer of a state between members may take.
const archiveLimit = 10 * time.Minute

// archiveWithoutDisk returns the leader's state, or this node's own if the cluster has stopped there.
func (s *Store) archiveWithoutDisk(ctx context.Context) (archiveSource, error) {
	if leader, err := s.otherLeader(); err == nil {
		return s.fetchArchive(ctx, leader)
	}
	if !s.hasEverything(ctx) {
		return archiveSource{}, fmt.Errorf("%w: this node may be missing recent commands, because %s", ErrNoLeader, s.storage.Problem())
	}
	return s.archiveFromMemory(ctx)
}

// hasEverything reports whether this node has applied every acknowledged command. A majority has stored each, so that is
// the case if a majority has nothing beyond what this node has applied.
func (s *Store) hasEverything(ctx context.Context) bool {
	own := s.node.Position()
	if s.node.Raft.AppliedIndex() < own.Index || s.membership.CheckAdmitted() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, network.HandshakeTimeout)
	defer cancel()
	voters := s.node.Voters()
	agreeing := 0
	for _, srv := range voters {
		if string(srv.ID) == s.cfg.NodeID {
			agreeing++
			continue
		}
		r, err := s.peers.Call(ctx, raftnode.PeerOf(srv), "Position", wire.Request{})
		// A node with an empty log may have lost its data. A failed call has index 0 too, so that check also covers err.
		if err == nil && r.Index > 0 && !own.Before(format.Position{Term: r.Term, Index: r.Index}) {
			agreeing++
		}
	}
	return agreeing > len(voters)/2
}

// archiveFromMemory returns the state that this node has applied. Commands wait while it is encoded.
func (s *Store) archiveFromMemory(ctx context.Context) (archiveSource, error) {
	a := s.applier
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
	meta := ArchiveMeta{Machine: s.cfg.MachineName, Index: a.applied.get(), Term: a.appliedTerm.get(), Size: int64(state.Len())}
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

func (s *Store) fetchArchive(ctx context.Context, leader raftnode.Peer) (archiveSource, error) {
	ctx, cancel := context.WithTimeout(ctx, archiveLimit)
	defer cancel()
	var state bytes.Buffer
	var meta ArchiveMeta
	conn, err := s.mux.Dial(ctx, network.KindArchive, leader.Addr, leader.ID)
	if err == nil {
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		meta, err = readArchive(conn, &state, s.cfg.MachineName)
	}
	if err != nil { // not wrapped, because the caller has no archive that could be bad
		return archiveSource{}, fmt.Errorf("%w: this node is behind, and %s did not send its state: %v", ErrNoLeader, leader.ID, err.Error())
	}
	archive := archiveOf(meta, state.Bytes())
	archive.fetched = state.Bytes()
	return archive, nil
}

// serveArchive sends the state to a member that cannot write its log.
func (s *Store) serveArchive(conn net.Conn, from string) {
	if !s.node.Gate.Enter() {
		return
	}
	defer s.node.Gate.Leave()
	// If this node's disk fails too, it must not pass the request on. openArchive itself never returns an outdated state.
	if s.storage.Problem() != "" || s.findings.of(s.cfg.NodeID) != "" {
		return
	}
	ctx, cancel := context.WithTimeout(s.node.Gate.Open, archiveLimit)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	archive, err := s.openArchive(ctx)
	if err == nil {
		defer archive.close()
		err = archive.write(conn, ArchiveContents{})
	}
	if err != nil {
		s.log.Warn("raftstore: could not send the state for a member's backup", "member", from, "error", err)
	}
}
