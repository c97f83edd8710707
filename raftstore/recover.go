package raftstore

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// A recovery turns the data of a stopped node into a new cluster, after the majority was lost. It replays the whole log,
// writes the result as a snapshot with the new members, and empties the log. That snapshot may include entries that were
// never committed, so Raft's usual guarantees don't cover it. These invariants take their place (see also "Recovery" in
// DESIGN.md):
//
//   - The new cluster has a new id, so the nodes that were left out can never count toward its majority (recoveredID).
//   - Nodes that are recovered together may have different snapshots. Every new entry has a higher term than all of those,
//     so a follower can tell from terms alone that it must take the leader's state (recoveryTerms, and workaround.Inbox).
//   - A recovery is not atomic, but it can be repeated after a crash at any step (recordRecovery, isRepeatedRecovery).

// RecoverPeers forces a new membership on a stopped node, for when so many nodes are permanently lost
// that there is no majority left. Every entry in its log then counts as committed, acknowledged or
// not. Stop all surviving nodes, then run it on each of them with the same list, or only on the most
// up-to-date one and let fresh nodes join later. The result is a different cluster with a new id, so
// nodes that were left out are refused when they come back. m must be empty and can't be used
// afterwards; open the store with a new one. For a Replicated, get m from MachineFor. keyFile is the
// node's Config.EncryptionKeyFile, or empty. Commands that the node has missed are lost; see Recoverer.
// A Replicated with outboxes is then paused; see Store.PlanResume.
//
// Several recovered nodes all take the state of the leader that they elect, and drop whatever only they
// had. To keep the most, start the most up-to-date ones (see Inspect) first, until they are a majority.
// Repeating such a recovery keeps the id, unless the members have changed since.
//
// Nodes that were left out stop with ErrReplaced when they hear from the new cluster, unless theirs has kept serving
// or was back at work first.
//
// The new cluster's indexes may skip far ahead, so that Watch refuses those of the old one.
//
// If m would replay commands of another build, the recovery fails with ErrLogicChanged, and changes nothing; see Config.Build.
//
// All of the peers get a vote. If a recovery fails or is interrupted, repeat it before you start the node.
func RecoverPeers(dataDir, keyFile string, m Machine, peers []Peer) (err error) {
	defer exportError(&err)
	o, err := openOffline(dataDir, keyFile, nil)
	if err != nil {
		return err
	}
	defer o.Close()
	if err := storage.CheckNotSetAside(dataDir); err != nil {
		return err
	}
	cfg := Config{NodeID: o.Dir.Info().NodeID, DataDir: dataDir, Peers: peers, BindAddr: "offline"}.withDefaults()
	if err := cfg.validate(); err != nil {
		return err
	}
	if err := o.MakeWritable(); err != nil {
		return err
	}
	if err := storage.DropSuperseded(o.Files.Log, o.Snapshots); err != nil {
		return fmt.Errorf("raftstore: recover: %w", err)
	}
	info, err := o.inspect()
	if err != nil {
		return err
	}
	if info.LastIndex == 0 && info.SnapshotIndex == 0 {
		return fmt.Errorf("raftstore: %s has neither a log nor a snapshot; %s", dataDir, adviceWithoutData(dataDir))
	}
	// A recovery that leaves out a command always makes a new cluster. Otherwise, a node that still has it could rejoin, and execute it.
	traits := adapt(m).traits()
	repeated := isRepeatedRecovery(info, peers) && !traits.skipsCommands
	drill := traits.StartDrill != nil
	begin := func() (err error) {
		if drill { // earlier recoveries are announced at old addresses too
			err = o.Dir.Update(func(info *storage.NodeInfo) { info.SetRecoveries(nil) })
		} else if !repeated {
			err = o.recordRecovery(info, peers)
		}
		if err != nil {
			return err
		}
		var skippedTerms uint64
		if len(peers) > 1 {
			skippedTerms = recoveryTerms
		}
		return o.Files.Stable.SkipTerms(info.LastTerm, skippedTerms)
	}
	a, err := o.newApplier(m)
	if err != nil {
		return err
	}
	clusterID := ""
	// Rewrite all metadata that the replay meets, so that the snapshot describes the new cluster. The callback also keeps
	// that cluster's id in clusterID, for the update of the directory below.
	a.onMetadata = func(md *format.Metadata) {
		next := *md
		if !repeated {
			next.Cluster = recoveredID(md.Cluster, peers, drill)
			next.InitialVoters = 0
		}
		for _, p := range peers {
			next = *next.WithSuffrage(p.ID, true)
		}
		clusterID = next.Cluster
		a.metadata.Store(&next)
	}
	_, transport := raft.NewInmemTransport("")
	defer transport.Close()
	alone := len(peers) == 1
	r := newRecovery(a, max(info.LastIndex, info.SnapshotIndex), alone)
	var beginErr error // raft does not wrap it
	r.begin = func() error { beginErr = begin(); return beginErr }
	snapshots := recoverySnapshots{o.Snapshots.OnlyLatest(), r.index}
	err = raft.RecoverCluster(raftConfig(cfg, cfg.Logger), r, o.Files.Log, o.Files.Stable, snapshots, transport, configurationOf(peers))
	if err != nil {
		return fmt.Errorf("raftstore: recover: %w", cmp.Or(a.checkOffline(), beginErr, errors.Join(a.snapshotCause(err, nil), a.restoreErr)))
	}
	// The recorded outcomes may reach beyond the log, whose indexes the new cluster uses again.
	if err := outcome.Delete(dataDir); err != nil {
		return fmt.Errorf("raftstore: recover: %w", err)
	}
	// The directory takes the new id last, when the snapshot that belongs to it is complete.
	return o.Dir.Update(func(m *storage.NodeInfo) {
		m.Cluster = clusterID
		m.BecomeMember()
	})
}

// Revive lets a node that has stopped with ErrReplaced start again, as a member of its old cluster. That cluster then
// ignores all recoveries so far. Stop the recovered cluster first, or both will serve. The node must not be running.
// replaced is false if the node had not heard of a recovery that would stop it.
func Revive(dataDir string) (replaced bool, err error) {
	defer exportError(&err)
	return storage.VoidRecoveries(dataDir)
}

// recoveryTerms is how many terms a recovery of several nodes skips. A term must have only one leader, but the nodes that
// elect the first new one may have missed elections that another survivor has seen.
const recoveryTerms = 1_000_000

// recoveredID returns the id of the cluster that RecoverPeers creates from the cluster old. It differs from the old id, so
// that nodes that were left out cannot rejoin. Several nodes derive it from the peers, because they must agree without
// talking to each other. A single node gets a random one, so two copies of its data become two clusters. A drill gets
// another id than the real recovery, so that a node that is left over from it cannot join that cluster.
func recoveredID(old string, peers []Peer, drill bool) string {
	if len(peers) == 1 {
		return format.NewClusterID()
	}
	h := sha256.New()
	fmt.Fprintf(h, "%q %q", old, slices.SortedFunc(slices.Values(peers), func(a, b Peer) int { return cmp.Compare(a.ID, b.ID) }))
	if drill {
		fmt.Fprint(h, " drill")
	}
	return fmt.Sprintf("%X", h.Sum(nil)[:13]) // 26 characters, as long as a random id
}

// isRepeatedRecovery reports whether an earlier recovery has already set exactly these members, and there are several. The
// cluster then keeps its id, so that it does not matter how often each of them is recovered.
func isRepeatedRecovery(info Info, peers []Peer) bool {
	sameMembers := len(info.Members) == len(peers) && !slices.ContainsFunc(info.Members, func(m Member) bool {
		return !m.Voter || !slices.Contains(peers, Peer{m.ID, m.Addr})
	})
	return sameMembers && len(peers) > 1 && info.ConfigurationIndex == 1 // the index that raft.RecoverCluster writes
}

// recordRecovery stores in the directory which cluster and members the recovery leaves behind, so that the new cluster can
// tell them to stop; see ErrReplaced. It must precede the snapshot, because an interrupted recovery may already have
// replaced the members and skipped indexes.
func (o *offline) recordRecovery(old Info, peers []Peer) error {
	r := storage.Recovery{
		ID: rand.Text(), Node: old.NodeID, OldCluster: old.Cluster, At: time.Now(), Members: make(map[string]string),
		Log: format.Position{Term: old.LastTerm, Index: max(old.LastIndex, old.SnapshotIndex)},
	}
	return o.Dir.Update(func(info *storage.NodeInfo) {
		recoveries := info.Recoveries()
		for _, m := range old.Members {
			r.Members[m.ID] = m.Addr
		}
		// An interrupted attempt may have changed the members and indexes, so prefer what its record says about them.
		for _, attempt := range recoveries {
			if attempt.OldCluster == r.OldCluster && attempt.Node == r.Node && !attempt.Void {
				r.Members, r.Log = attempt.Members, attempt.Log
			}
		}
		r.Moved = countMoved(r.Members, peers) > 1
		recoveries = slices.DeleteFunc(recoveries, func(other storage.Recovery) bool { return other.OldCluster == r.OldCluster })
		if _, member := r.Members[r.Node]; member && r.OldCluster != "" {
			recoveries = append(recoveries, r)
		}
		info.SetRecoveries(recoveries)
	})
}

// countMoved returns how many of the old members get a new address.
func countMoved(old map[string]string, peers []Peer) (n int) {
	for _, p := range peers {
		if addr, member := old[p.ID]; member && addr != p.Addr {
			n++
		}
	}
	return n
}

// recovery is the state machine that raft.RecoverCluster gets. Raft replays the log on it, and then takes one snapshot.
type recovery struct {
	*applier
	last  uint64 // the index of the last entry, which the applier does not see if it is one of raft's own
	index uint64 // the index that the recovered state gets
	alone bool   // no other node is recovered with it
	// begin makes the first changes to the directory, once the replay has succeeded.
	begin func() error
}

// newRecovery chooses the index of the recovered state. A single node skips far ahead, so that Watch rejects the old
// cluster's indexes. Several nodes must keep their indexes, because raft elects by them, and an earlier release may recover
// the others. Their leader raises the offset instead; see offsetForNoOp.
func newRecovery(a *applier, last uint64, alone bool) recovery {
	r := recovery{applier: a, last: last, index: last, alone: alone}
	if alone {
		r.index += format.RandomIndexGap()
	}
	return r
}

// Snapshot takes the snapshot of the recovered state, after a Recoverer has changed it. Nodes that are recovered together
// must arrive at the same state, however often each of them is recovered. So Recover is skipped for them if no entry has
// followed the previous recovery.
func (r recovery) Snapshot() (raft.FSMSnapshot, error) {
	if err := r.checkOffline(); err != nil {
		return nil, err
	}
	if err := r.begin(); err != nil {
		return nil, err
	}
	metadata := r.metadata.Load()
	repeated := !r.alone && metadata != nil && metadata.RecoveredAt == r.last
	if r.traits.recover != nil && metadata != nil {
		next := *metadata
		next.RecoveredAt = r.index
		r.metadata.Store(&next)
	}
	if r.traits.StartDrill != nil {
		r.traits.StartDrill()
	}
	if r.traits.recover == nil || repeated {
		return r.takeSnapshot()
	}
	var now time.Time
	if r.alone {
		now = time.Now()
	}
	if err := r.traits.recover(now); err != nil {
		return nil, err
	}
	return r.takeSnapshot()
}

// takeSnapshot returns the applier's snapshot as a releasingSnapshot.
func (r recovery) takeSnapshot() (raft.FSMSnapshot, error) {
	s, err := r.applier.Snapshot()
	return releasingSnapshot{s}, err
}

// releasingSnapshot cleans up after itself, because raft.RecoverCluster neither releases a snapshot nor cancels one that
// fails.
type releasingSnapshot struct{ raft.FSMSnapshot }

// Persist writes the snapshot and releases it. It cancels the sink if the write fails.
func (s releasingSnapshot) Persist(sink raft.SnapshotSink) error {
	defer s.Release()
	if err := s.FSMSnapshot.Persist(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return nil
}

// recoverySnapshots is a snapshot store that creates its snapshot at recovery.index, whichever index raft asks for.
type recoverySnapshots struct {
	raft.SnapshotStore
	index uint64
}

// Create implements raft.SnapshotStore, with s.index in place of the index that raft passes.
func (s recoverySnapshots) Create(version raft.SnapshotVersion, _, term uint64, members raft.Configuration,
	membersIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	return s.SnapshotStore.Create(version, s.index, term, members, membersIndex, trans)
}

// configurationOf returns the raft configuration in which all peers are voters.
func configurationOf(peers []Peer) (c raft.Configuration) {
	for _, p := range peers {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr)})
	}
	return c
}

// adviceWithoutData tells the operator what to do if the node that is to be recovered has no data.
func adviceWithoutData(dataDir string) string {
	const others = "recover another node, or restore a backup"
	copies, _ := storage.SetAsideCopies(dataDir) // after an error, the rest of the advice still applies
	if len(copies) == 0 {
		return others
	}
	return "put back the data that a repair has set aside in " + strings.Join(copies, ", ") + " (see 'Undo a repair' in the manual), " + others
}
