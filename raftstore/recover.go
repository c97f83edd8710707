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
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// RecoverPeers forces a new membership on a stopped node, for when so many nodes are permanently lost
// that there is no majority left. Every entry in its log then counts as committed, acknowledged or
// not. Stop all surviving nodes, then run it on each of them with the same list, or only on the most
// up-to-date one and let fresh nodes join later. The result is a different cluster with a new id, so
// nodes that were left out are refused when they come back. m must be empty and can't be used
// afterwards; open the store with a new one. For a Replicated, get m from MachineFor. keyFile is the
// node's Config.EncryptionKeyFile, or empty. Commands that the node has missed are lost; see Recoverer.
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
	if err := o.MakeWritable(format3Since(m)); err != nil {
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
	repeated := recoveredWith(info, peers)
	if !repeated {
		if err := o.recordRecovery(info, peers); err != nil {
			return err
		}
	}
	var skipped uint64
	if len(peers) > 1 {
		skipped = recoveryTerms
	}
	if err := o.Files.Stable.SkipTerms(info.LastTerm, skipped); err != nil {
		return fmt.Errorf("raftstore: recover: %w", err)
	}
	f := newApplier(m, Hooks{}, func() {})
	f.log = o.Files.Log
	id := ""
	f.onMetadata = func(c *format.Metadata) {
		next := *c
		if !repeated {
			next.Cluster, next.InitialVoters = recoveredID(c.Cluster, peers), 0
		}
		for _, p := range peers {
			next = *next.WithSuffrage(p.ID, true)
		}
		id = next.Cluster
		f.metadata.Store(&next)
	}
	_, trans := raft.NewInmemTransport("")
	defer trans.Close()
	r := newRecovery(f, max(info.LastIndex, info.SnapshotIndex), len(peers) == 1)
	snapshots := recoverySnapshots{o.Snapshots.OnlyLatest(), r.index}
	err = raft.RecoverCluster(raftConfig(cfg, cfg.Logger), r, o.Files.Log, o.Files.Stable, snapshots, trans, configuration(peers))
	if err != nil {
		return fmt.Errorf("raftstore: recover: %w", cmp.Or(f.whyHalted(), errors.Join(f.snapshotCause(err), f.restoreErr)))
	}
	return o.Dir.Update(func(m *storage.NodeInfo) {
		m.Cluster = id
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

// recoveryTerms is how many terms a recovery of several nodes skips. A term must have only one leader, but the
// nodes that elect the first one may have missed elections that another survivor has seen.
const recoveryTerms = 1_000_000

// recoveredID returns the id of the cluster that RecoverPeers creates. It differs from the old id, so that
// nodes that were left out can't rejoin, and is the same on every node given the same peers. A single node need not agree
// with any other, so two copies of its data become two clusters.
func recoveredID(old string, peers []Peer) string {
	if len(peers) == 1 {
		return format.NewClusterID()
	}
	h := sha256.New()
	fmt.Fprintf(h, "%q %q", old, slices.SortedFunc(slices.Values(peers), func(a, b Peer) int { return cmp.Compare(a.ID, b.ID) }))
	return fmt.Sprintf("%X", h.Sum(nil)[:13])
}

// recoveredWith reports whether the members are still the several that an earlier recovery has set. The cluster
// then keeps its id, so that it does not matter how often each of them is recovered.
func recoveredWith(info Info, peers []Peer) bool {
	same := len(info.Members) == len(peers) && !slices.ContainsFunc(info.Members, func(m Member) bool {
		return !m.Voter || !slices.Contains(peers, Peer{m.ID, m.Addr})
	})
	return same && len(peers) > 1 && info.ConfigurationIndex == 1 // the index that raft.RecoverCluster writes
}

// recordRecovery notes whom a recovery leaves behind. It comes first, because an interrupted recovery may have replaced the members
// and skipped indexes.
func (o *offline) recordRecovery(old Info, peers []Peer) error {
	r := storage.Recovery{
		ID: rand.Text(), Node: old.NodeID, OldCluster: old.Cluster, At: time.Now(), Members: make(map[string]string),
		Log: format.Position{Term: old.LastTerm, Index: max(old.LastIndex, old.SnapshotIndex)},
	}
	return o.Dir.Update(func(info *storage.NodeInfo) {
		list := info.Recoveries()
		for _, m := range old.Members {
			r.Members[m.ID] = m.Addr
		}
		for _, attempt := range list {
			if attempt.OldCluster == r.OldCluster && attempt.Node == r.Node && !attempt.Void {
				r.Members, r.Log = attempt.Members, attempt.Log
			}
		}
		r.Moved = countMoved(r.Members, peers) > 1
		list = slices.DeleteFunc(list, func(other storage.Recovery) bool { return other.OldCluster == r.OldCluster })
		if _, member := r.Members[r.Node]; member && r.OldCluster != "" {
			list = append(list, r)
		}
		info.SetRecoveries(list)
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

// recovery is the applier of a node that is being recovered. raft replays the log on it, and then takes one snapshot.
type recovery struct {
	*applier
	last  uint64 // the index of the last entry, which the applier may not see
	index uint64 // of the recovered state
	alone bool   // no other node is recovered with it
}

// newRecovery lets only a single node skip indexes. Several must keep theirs, because raft elects by them, and an earlier
// release may recover the others. Their leader skips instead; see offsetForTick.
func newRecovery(a *applier, last uint64, alone bool) recovery {
	r := recovery{applier: a, last: last, index: last, alone: alone}
	if alone {
		r.index += format.RandomIndexGap()
	}
	return r
}

// Snapshot lets a Recoverer change its state first. Nodes that are recovered together must arrive at the same state, however
// often each of them is recovered.
func (r recovery) Snapshot() (raft.FSMSnapshot, error) {
	m, ok := r.machine.(Recoverer)
	c := r.metadata.Load()
	repeated := !r.alone && c != nil && c.RecoveredAt == r.last
	if ok && c != nil {
		next := *c
		next.RecoveredAt = r.index
		r.metadata.Store(&next)
	}
	if !ok || repeated || r.whyHalted() != nil { // a halted applier also refuses the snapshot
		return r.tidySnapshot()
	}
	var now time.Time
	if r.alone {
		now = time.Now()
	}
	if err := m.Recover(now); err != nil {
		return nil, err
	}
	return r.tidySnapshot()
}

func (r recovery) tidySnapshot() (raft.FSMSnapshot, error) {
	s, err := r.applier.Snapshot()
	return tidySnapshot{s}, err
}

// tidySnapshot cleans up after itself. raft.RecoverCluster neither releases a snapshot nor cancels one that fails.
type tidySnapshot struct{ raft.FSMSnapshot }

func (s tidySnapshot) Persist(sink raft.SnapshotSink) error {
	defer s.Release()
	if err := s.FSMSnapshot.Persist(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return nil
}

// recoverySnapshots gives the snapshot of a recovery its index.
type recoverySnapshots struct {
	raft.SnapshotStore
	index uint64
}

func (s recoverySnapshots) Create(version raft.SnapshotVersion, _, term uint64, members raft.Configuration,
	membersIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	return s.SnapshotStore.Create(version, s.index, term, members, membersIndex, trans)
}

func configuration(peers []Peer) (c raft.Configuration) {
	for _, p := range peers {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr)})
	}
	return c
}

// adviceWithoutData says what to do if a node that is to be recovered has no data.
func adviceWithoutData(dataDir string) string {
	const others = "recover another node, or restore a backup"
	copies, _ := storage.SetAsideCopies(dataDir) // the rest of the advice still applies
	if len(copies) == 0 {
		return others
	}
	return "put back the data that a repair has set aside in " + strings.Join(copies, ", ") + " (see 'Undo a repair' in the manual), " + others
}
