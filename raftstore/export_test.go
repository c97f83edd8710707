package raftstore

import (
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// The sizes of the first chunks of DoAll, if their results are small.
const (
	FirstChunk  = firstChunkSize
	SecondChunk = firstChunkSize * chunkGrowth
)

// Calls returns the number of running calls on a node.
func (s *Store) Calls() int {
	return s.node.Gate.Running()
}

// Halt leaves a node as it is just after an entry has failed, before it has begun to close.
func (s *Store) Halt() { s.applier.halted.Store(new(ErrDataLoss)) }

// Conns returns the number of open connections of a node.
func (s *Store) Conns() int {
	return s.mux.NumConnections()
}

// Waiting returns the number of commands that are not in an entry yet.
func (s *Store) Waiting() int {
	waiting, _ := s.proposer.toLog.Stats()
	return waiting
}

// UnderWay returns the number of entries with commands that raft has accepted but
// not answered.
func (s *Store) UnderWay() int {
	_, inFlight := s.proposer.toLog.Stats()
	return inFlight
}

// AppendBarriers appends entries without waiting for them to be committed.
func (s *Store) AppendBarriers(n int) {
	for range n {
		s.node.Raft.Barrier(0)
	}
}

// SendSnapshot sends the latest snapshot to a node, as the leader does if it has missed acknowledgements.
func (s *Store) SendSnapshot(to Peer) (accepted bool, err error) {
	list, err := s.storage.Snapshots.List()
	if err != nil {
		return false, err
	}
	meta, data, err := s.storage.Snapshots.Open(list[0].ID)
	if err != nil {
		return false, err
	}
	defer data.Close()
	q := raft.InstallSnapshotRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(s.cfg.NodeID), Addr: []byte(s.node.Addr)},
		Term:      s.node.Raft.CurrentTerm(), Leader: []byte(s.node.Addr), SnapshotVersion: meta.Version,
		LastLogIndex: meta.Index, LastLogTerm: meta.Term, Size: meta.Size,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
	}
	var r raft.InstallSnapshotResponse
	err = s.transport.NetworkTransport.InstallSnapshot(raft.ServerID(to.ID), raft.ServerAddress(to.Addr), &q, &r, data)
	return r.Success, err
}

// HeartbeatTimeout returns raft's current setting.
func (s *Store) HeartbeatTimeout() time.Duration {
	return s.node.Raft.ReloadableConfig().HeartbeatTimeout
}

// ElectionTimeout returns raft's current election timeout.
func (s *Store) ElectionTimeout() time.Duration {
	return s.node.Raft.ReloadableConfig().ElectionTimeout
}

// CountAsApplied makes the entries since the latest snapshot count as this many bytes more.
func (s *Store) CountAsApplied(bytes uint64) { s.applier.counts.bytes.Add(bytes) }

// DescriptionSizes returns the size of each description of types in the entries that a node has applied.
func (s *Store) DescriptionSizes() (sizes []int, err error) {
	for i := range s.AppliedIndex() {
		var l raft.Log
		if err := s.storage.Log.GetLog(i+1, &l); err != nil {
			return nil, err
		}
		var commands [][]byte
		switch format.EntryKind(&l) {
		case format.EntryCommand:
			commands = [][]byte{l.Data}
		case format.EntryProposalBatch:
			commands, _ = proposal.DecodeList(l.Data)
		}
		for _, c := range commands {
			if _, description := typed.SchemaOf(c); len(description) > 0 {
				sizes = append(sizes, len(description))
			}
		}
	}
	return sizes, nil
}

// LoseOffsets leaves a node as if release 0.6.0 had written its snapshot.
func (s *Store) LoseOffsets() {
	a := s.applier
	a.inUse.Lock()
	defer a.inUse.Unlock()
	c := *a.metadata.Load()
	c.Offsets = nil
	a.metadata.Store(&c)
	a.advance(a.appliedTerm.get(), a.applied.get())
}

// LimitEntries leaves the disk room only for entries up to a size. The node must be at rest.
func (s *Store) LimitEntries(size int) {
	s.storage.Log.LogStore = limitedLog{s.storage.Log.LogStore, size}
}

type limitedLog struct {
	raft.LogStore
	size int
}

func (l limitedLog) StoreLogs(entries []*raft.Log) error {
	for _, e := range entries {
		if len(e.Data) > l.size {
			return syscall.ENOSPC
		}
	}
	return l.LogStore.StoreLogs(entries)
}

// IsChangingMembers reports whether the node has begun to write a change of members that is not committed.
func (s *Store) IsChangingMembers() bool { return !s.raftLog.MembersCommitted() }
