package raftstore

import (
	"fmt"
	"io"
	"log/slog"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// This file has the operations on the data directory of a stopped node, except for a recovery, which is in recover.go.
// Without a cluster, nobody can tell which of the last entries were committed, so these operations take the whole log as it
// is.

// Info describes the data directory of a stopped node.
type Info struct {
	Cluster              string   // id; empty if it has none yet
	NodeID               string   // the node that the directory belongs to
	FirstIndex           uint64   // the index of the log's first entry; 0 if the log is empty
	LastIndex            uint64   // 0 if the log is empty; the data then ends at SnapshotIndex
	LastTerm             uint64   // the last entry's term; the most up-to-date log has the highest term, then the highest index
	SnapshotIndex        uint64   // newest snapshot; 0 if there is none
	SnapshotTerm         uint64   // the term of the newest snapshot
	SnapshotSize         int64    // bytes
	ConfigurationIndex   uint64   // the index of the entry that has set Members
	Members              []Member // ID, Addr and Voter only
	UncommittedUncertain bool     // entries after the snapshot may or may not be committed
	// Version is the command version that the node needs. The machine of an older release would lose data.
	Version uint32
}

// offline is the data directory of a stopped node, opened and locked.
type offline struct{ *storage.OfflineStorage }

// openOffline opens the data directory of a stopped node. It fails with ErrLocked if the node is running.
func openOffline(dataDir, keyFile string, logger *slog.Logger) (*offline, error) {
	stopped, err := storage.OpenOffline(dataDir, keyFile, logger)
	return &offline{stopped}, err
}

// Inspect reads the data directory of a stopped node. keyFile is its
// Config.EncryptionKeyFile, or empty. It returns ErrLocked if the node is running.
func Inspect(dataDir, keyFile string) (_ Info, err error) {
	defer exportError(&err)
	o, err := openOffline(dataDir, keyFile, slog.New(slog.DiscardHandler))
	if err != nil {
		return Info{}, err
	}
	defer o.Close()
	info, err := o.inspect()
	o.Offsets().ToExternalIndexes(&info.FirstIndex, &info.LastIndex, &info.SnapshotIndex, &info.ConfigurationIndex)
	return info, err
}

// inspect returns the directory's Info with raft's indexes, not the external ones.
func (o *offline) inspect() (info Info, err error) {
	info = Info{NodeID: o.Dir.Info().NodeID, Cluster: o.Dir.Info().Cluster, Version: o.Dir.Info().Version}
	if info.FirstIndex, err = o.Files.Log.FirstIndex(); err != nil {
		return info, err
	}
	if info.LastIndex, err = o.Files.Log.LastIndex(); err != nil {
		return info, err
	}
	// The node would empty such a log when it starts, so only the snapshot counts.
	if o.LogIsSuperseded() {
		info.FirstIndex, info.LastIndex = 0, 0
	}
	snapshots, err := o.Snapshots.List()
	if err != nil {
		return info, err
	}
	if len(snapshots) > 0 {
		newest := snapshots[0]
		info.SnapshotIndex, info.SnapshotTerm = newest.Index, newest.Term
		info.SnapshotSize = newest.Size
		info.ConfigurationIndex, info.Members = newest.ConfigurationIndex, membersOf(newest.Configuration)
	}
	info.LastTerm = info.SnapshotTerm
	if info.LastIndex > 0 {
		var last raft.Log
		if err := o.Files.Log.GetLog(info.LastIndex, &last); err != nil {
			return info, fmt.Errorf("raftstore: log entry %d: %w", info.LastIndex, err)
		}
		info.LastTerm = last.Term
	}
	info.UncommittedUncertain = info.LastIndex > info.SnapshotIndex
	entry, err := o.lastMemberChange(max(info.FirstIndex, info.SnapshotIndex+1), info.LastIndex)
	if entry != nil {
		info.ConfigurationIndex, info.Members = entry.Index, membersOf(raft.DecodeConfiguration(entry.Data))
	}
	return info, err
}

// lastMemberChange returns the latest configuration entry from first to last, or nil. first must not be 0.
func (o *offline) lastMemberChange(first, last uint64) (*raft.Log, error) {
	for i := last; i >= first; i-- {
		var entry raft.Log
		if err := o.Files.Log.GetLog(i, &entry); err != nil {
			return nil, fmt.Errorf("raftstore: log entry %d: %w", i, err)
		}
		if entry.Type == raft.LogConfiguration {
			return &entry, nil
		}
	}
	return nil, nil
}

// membersOf lists the members in a raft configuration, with only ID, Addr and Voter set.
func membersOf(c raft.Configuration) (out []Member) {
	for _, srv := range c.Servers {
		out = append(out, Member{ID: string(srv.ID), Addr: string(srv.Address), Voter: srv.Suffrage == raft.Voter})
	}
	return out
}

// ExportSnapshot writes the state of a stopped node as an archive: its newest snapshot plus every entry in
// its log. The last entries may never have been acknowledged. m must be empty and can't be used afterwards.
// For a Replicated, get m from MachineFor. keyFile is the node's Config.EncryptionKeyFile, or empty; the
// archive is encrypted with it, too. It fails with ErrLogicChanged if m would replay commands of another build; see Config.Build.
// It fails with ErrStateDiffers if the node was known to differ.
func ExportSnapshot(dataDir, keyFile, machineName string, m Machine, w io.Writer) error {
	return ExportDescribed(dataDir, keyFile, machineName, m, w, nil)
}

// ExportDescribed is ExportSnapshot for a program with a Sidecar. It calls describe, unless that is nil, once m has the node's state.
func ExportDescribed(dataDir, keyFile, machineName string, m Machine, w io.Writer, describe ArchiveDescriber) (err error) {
	defer exportError(&err)
	o, err := openOffline(dataDir, keyFile, nil)
	if err != nil {
		return err
	}
	defer o.Close()
	out := &labeledWriter{keys: o.Dir.Keys, dst: w}
	if err := o.export(machineName, m, out, describe); err != nil {
		return err
	}
	return out.Close()
}

// export rebuilds the node's state in the empty machine m, and writes it to w as an unencrypted archive.
func (o *offline) export(machineName string, m Machine, w io.Writer, describe ArchiveDescriber) error {
	a, err := o.newApplier(m)
	if err != nil {
		return err
	}
	last, err := o.replay(a)
	if err != nil {
		return err
	}
	snap, err := a.machine.Snapshot()
	if err != nil {
		return err
	}
	defer snap.Release()
	archiveMeta := ArchiveMeta{Machine: machineName, Index: last.Index, Term: last.Term}
	archiveMeta.setCluster(a.metadata.Load())
	var trailer TrailerWriter
	if describe != nil {
		if archiveMeta.Contents, trailer, err = describe(nil); err != nil {
			return err
		}
	}
	// The archive starts with the size of the state. A snapshot may be writable only once, so the first one is only counted.
	if archiveMeta.Size, err = snap.WriteTo(io.Discard); err != nil {
		return err
	}
	second, err := a.machine.Snapshot()
	if err != nil {
		return err
	}
	defer second.Release()
	if err := WriteArchive(w, archiveMeta, second); err != nil || trailer == nil {
		return err
	}
	return trailer(w, nil)
}

// replay restores the newest snapshot into a, and applies all later entries. Only Index and Term are set in the result,
// which is the position of the last entry.
func (o *offline) replay(a *applier) (meta raft.SnapshotMeta, err error) {
	list, err := o.Snapshots.List()
	if err != nil {
		return meta, err
	}
	if before := a.traits.ReplaysBefore; before != 0 {
		if list, err = o.snapshotsBefore(list, before); err != nil {
			return meta, err
		}
	}
	if len(list) > 0 {
		m, rc, err := o.Snapshots.Open(list[0].ID)
		if err != nil {
			return meta, fmt.Errorf("raftstore: open snapshot: %w", err)
		}
		if err := a.Restore(rc); err != nil {
			return meta, fmt.Errorf("raftstore: restore snapshot: %w", err)
		}
		meta.Index, meta.Term = m.Index, m.Term
	}
	last, err := o.Files.Log.LastIndex()
	if err != nil || o.LogIsSuperseded() {
		return meta, err
	}
	for i := meta.Index + 1; i <= last; i++ {
		var entry raft.Log
		if err := o.Files.Log.GetLog(i, &entry); err != nil {
			return meta, fmt.Errorf("raftstore: log entry %d: %w", i, err)
		}
		if entry.Type == raft.LogCommand {
			a.Apply(&entry)
		}
		if err := a.haltErr(); err != nil {
			return meta, err
		}
		meta.Index, meta.Term = entry.Index, entry.Term
	}
	return meta, a.checkOffline()
}

// snapshotsBefore returns those of the snapshots, newest first, that precede an external index. It fails if the log does not lead
// on from the newest of them, or from its beginning if there is none.
func (o *offline) snapshotsBefore(all []*raft.SnapshotMeta, before uint64) ([]*raft.SnapshotMeta, error) {
	external := o.Offsets().ExternalIndex
	list := slices.DeleteFunc(slices.Clone(all), func(m *raft.SnapshotMeta) bool { return external(m.Index) >= before })
	if len(list) < len(all) && (o.LogIsSuperseded() || !logLeadsOn(o.Files.Log, list, all[0].Index)) {
		return nil, fmt.Errorf("this node's latest snapshot is of entry %d, so -before must be higher", external(all[len(all)-len(list)-1].Index))
	}
	return list, nil
}

// Repair sets aside the data of a stopped node whose files are damaged, so
// that it can start again. The node keeps its place in the cluster and fetches
// everything else from the other nodes. They must hold every entry that this one
// acknowledged, so first check that a majority of the cluster is up and has a leader. id is the
// node's id, in case the directory is too damaged to tell. A repair that was interrupted can be repeated.
//
// The old data is not deleted, but moved to a new subdirectory; see SetAsideCopies. Repair refuses such a copy as its path,
// and likewise the parent of a data directory.
func Repair(path, id string) error {
	if err := storage.SetAsideData(path, id); err != nil {
		return err
	}
	copies, err := storage.SetAsideCopies(path)
	if err != nil || len(copies) == 0 {
		return err
	}
	return outcome.MoveDiffering(path, copies[len(copies)-1])
}

// SetAsideCopies returns the directories in which Repair has kept a node's old data, from the oldest to the latest. Each is a
// data directory that Inspect and ExportSnapshot can read, unless it is damaged. A node never changes, encrypts or deletes
// them. Its Member.Warning names them for as long as they exist.
func SetAsideCopies(dataDir string) ([]string, error) {
	return storage.SetAsideCopies(dataDir)
}

// logLeadsOn reports whether the log has all entries up to an index, from the first of the snapshots on, or from its beginning if
// there is none.
func logLeadsOn(log raft.LogStore, snapshots []*raft.SnapshotMeta, until uint64) bool {
	next := uint64(1)
	if len(snapshots) > 0 {
		next += snapshots[0].Index
	}
	return log.GetLog(next, new(raft.Log)) == nil && log.GetLog(until, new(raft.Log)) == nil
}
