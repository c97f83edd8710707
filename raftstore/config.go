package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/memory"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Peer is a node: its id, which never changes, and its address.
type Peer struct{ ID, Addr string }

// Profile is a set of raft timers. It must be the same on all nodes, because the
// slowest one decides for the cluster. The zero value means LAN. Nodes allow more
// time than Election while syncs or round trips are slow, or elections fail.
type Profile struct {
	Name      string
	Heartbeat time.Duration // a follower waits [Heartbeat, 2*Heartbeat) before it starts an election
	Election  time.Duration // a candidate retries after this long; >= Heartbeat
	Lease     time.Duration // a leader steps down after this long without a majority; <= Heartbeat
}

var (
	// LAN is for nodes within a millisecond or two of each other.
	LAN = Profile{"lan", 200 * time.Millisecond, 200 * time.Millisecond, 200 * time.Millisecond}
	// WAN is for distant nodes (hashicorp/raft's defaults).
	WAN = Profile{"wan", time.Second, time.Second, 500 * time.Millisecond}
)

// ParseProfile maps "lan", "wan" or "" (lan) to a Profile.
func ParseProfile(name string) (Profile, error) {
	switch name {
	case "", "lan":
		return LAN, nil
	case "wan":
		return WAN, nil
	}
	return Profile{}, fmt.Errorf("raftstore: unknown timer profile %q, use \"lan\" or \"wan\"", name)
}

// String describes the profile for messages.
func (p Profile) String() string { return liveness.Timers(p).String() }

// Config describes a node. NodeID, DataDir and an address are required: BindAddr,
// AdvertiseAddr, or the node's entry in Peers. Everything else has a default.
type Config struct {
	// NodeID names this node: 1 to 63 bytes of [A-Za-z0-9._-]. The data directory is permanently tied
	// to it.
	NodeID string
	// DataDir holds the log, the snapshots and node.json. It is created if missing;
	// its parent must exist.
	DataDir string
	// BindAddr is the address to listen on (host:port). Default AdvertiseAddr.
	BindAddr string
	// AdvertiseAddr is the address that other nodes dial. It defaults to this node's
	// entry in Peers, or else to the address it listens on.
	AdvertiseAddr string
	// Peers is the initial membership, the same list on every node. It is used only
	// while the data directory is empty: the first node in the list founds the
	// cluster as soon as all others report that they have no data either. Leave it
	// empty for a node that will join a running cluster. A node that lists only itself
	// founds nothing while the members of an existing cluster call it.
	//
	// An empty node joins only the cluster that the other nodes in the list belong to. If none of them is in one, it asks the
	// members of a cluster that calls it, unless that cluster has another address for a node in the list, or is in contact with one.
	Peers []Peer
	// FindCluster returns the Status.Cluster of the cluster that this node is meant for, or "" if it finds none. It counts like
	// another node in Peers: an empty node joins no other cluster, and founds none while it finds one or fails.
	// With neither, the node joins the first cluster that admits it. It is called concurrently, possibly before Open returns,
	// and must return when its context ends. Optional.
	FindCluster func(context.Context) (string, error)
	// JoinHelp is appended to ErrRemoved and says how to make the node join again.
	// The default explains it in terms of this package.
	JoinHelp string
	// Profile must be the same on all nodes. Default LAN.
	Profile Profile
	// TLS encrypts and authenticates all traffic between nodes. Without it, anyone
	// who can reach the port can write to the log, so a node refuses any address but loopback. On Linux, it then also
	// refuses connections from any Unix user but its own and root.
	TLS *TLSConfig
	// AllowPlaintext lets a node without TLS serve other hosts and other Unix users. Set it only if
	// something else keeps strangers out and hides the traffic, such as a service mesh.
	AllowPlaintext bool
	// Version says which commands this release of your program knows: a number, from 1, that you
	// increase with each release that writes new commands or new fields, or that changes logic with Kind.Since.
	// During a rolling upgrade, write only what Status().MinVersion, the lowest
	// version among the members, includes. It never decreases: once all members run a release, nodes
	// with a lower Version are refused with ErrTooOld, and so are new ones. So a release can be rolled
	// back until the last node runs it. Default: the CommandVersion of a machine that is a Versioner,
	// or else 1.
	Version uint32
	// Build names this release of a Replicated, in at most 64 bytes. Together with Version, it identifies the code that applies
	// commands. Only the nodes of one build act as leader, and another build takes over with the leader's state. The default
	// is a hash of the executable. Set it if apply also depends on something else, such as a file of prices, or to give one name to the
	// executables for several platforms. It must then change with everything that changes apply.
	Build string
	// MaxSwitchPause limits how long commands wait while the leader passes its state to another build. If that takes over half of
	// the time, the leader keeps serving, and tries again later. The other half is for loading a copy, which is never cut short.
	// The limit does not apply when the leader stops. Default: no limit.
	MaxSwitchPause time.Duration
	// ReplaysFrom says that this release of a Replicated has deleted the functions for commands from before this Version;
	// see Kind.Since. A node whose data may still need them stops with ErrLogicChanged. Status.OldLogic says when to set it.
	ReplaysFrom uint32
	// MachineName is recorded in snapshot archives, so that a different machine
	// refuses them. Optional.
	MachineName string
	// Conversions let Replicate read the states, commands and results of your program's earlier releases.
	Conversions []Conversion
	// Setup prepares the state of a Replicated and rebuilds its caches; see SetupWith. Optional.
	Setup Setup
	// BackgroundSnapshots gives a Replicated of any size the snapshots that a large one has by default, and makes the nodes compare
	// their states regularly. Such a snapshot holds up no commands, because it is built in a second copy of the state, from the previous
	// snapshot and the log. So apply and Setup are called again, and concurrently, and must have no side effects.
	BackgroundSnapshots bool
	// KeyRetention is how long the keys of DoWithKey are remembered, in log time. The latest MaxKeys keep their results, and the
	// others only a digest. New keys get ErrTooManyKeys while there are 8.64 million digests, or proportionally more if MaxKeys is raised.
	// Use the same values on all nodes. Default 24 hours and 100,000. Snapshots omit all results that are older than KeyRetention.
	KeyRetention time.Duration
	MaxKeys      int

	// Able returns nil if this node could do what the leader does besides the log,
	// such as reaching another system; see Store.HandOver. nil means always able.
	Able func(context.Context) error
	// Fit is like Able, but also counts for health: its error shows in Member.CannotLead. It is called every few seconds,
	// possibly concurrently and before Open returns. It must change nothing, and return when its context ends.
	// See also ErrOutage. Optional.
	Fit func(context.Context) error
	// Settings are those of your program that should be equal on all nodes, by name. Member.Warning names the ones
	// that differ. Only a short hash of each value leaves the node. Optional.
	Settings map[string]string
	// Answer answers the questions of other nodes while this one leads; see Store.Ask. It is
	// called concurrently. Optional.
	Answer func(ctx context.Context, question []byte) ([]byte, error)

	// EncryptionKeyFile contains the keys that encrypt the log, the snapshots and archives. Each line
	// is a key of 32 random bytes in base64. The first key is used to encrypt, and all of them to
	// decrypt. Open reads the file, and rewrites any data that is not yet encrypted with the first
	// key. Each node may have keys of its own. Without a file, nothing is encrypted.
	EncryptionKeyFile string
	// LogStore selects the log's storage: WAL (the default) or Bolt.
	LogStore LogStore
	// MaxCommandBytes is the maximum size of a command. Default 1 MiB. No command can exceed 64 MiB less 1 KiB.
	MaxCommandBytes int
	// SnapshotThreshold is the number of commands between snapshots, but a snapshot is
	// also taken after 64 MiB of log. By default, both limits grow with the latest snapshot: one
	// command for every 512 bytes of it, but at least 8192, and as much log as its size, but at
	// least 64 MiB.
	SnapshotThreshold uint64
	// SnapshotInterval is the minimum time between checks of that threshold; the
	// maximum is twice as long. Default 30 s.
	SnapshotInterval time.Duration
	// TrailingLogs is how many entries are kept behind a snapshot, so that a
	// follower that was away briefly needs no snapshot. Default 8192, and never more
	// than 64 MiB.
	TrailingLogs uint64
	// SnapshotRetain is how many snapshots are kept. Default 2.
	SnapshotRetain int
	// VerifyInterval is the time between the leader's calls of Store.Verify, if the machine is Deterministic, or a
	// Replicated with BackgroundSnapshots. After a difference in results or states, any Replicated is compared every 10 seconds or sooner.
	// For a large state, it grows to 20 times what the leader's checksum takes. Default 1 minute; negative means never.
	VerifyInterval time.Duration
	// VerifyMarshaled makes Store.Verify and package storetest also compare types with their own JSON or text methods, such as
	// decimals. Set it on all nodes of a Replicated, and only if those methods always write equal values alike.
	VerifyMarshaled bool
	// CommitTimeout is about how long followers may take to learn of a commit if no entry follows it. They usually learn of it
	// within 2 ms. Default 10 ms.
	CommitTimeout time.Duration
	// DiskDeadline is the time limit for one write to the log, plus a second for each 10 MiB.
	// A leader whose disk misses it gives up leadership. Default 5 * Profile.Heartbeat, or on a disk
	// that is always slow, the time of 12 syncs, up to 3 s.
	DiskDeadline time.Duration
	// DisableCrashDetector leaves failover to the timers alone.
	DisableCrashDetector bool
	// DisableMemoryCheck keeps this node from ever counting as full; see ErrMemoryFull. It is for a program that needs
	// over 30% of its memory limit for other things than the state.
	DisableMemoryCheck bool

	// Clock is compared with those of the other nodes, for Member.ClockAhead. For a Replicated, it advances the
	// log time, and gives Dated commands their time. It is used for nothing else. Default time.Now.
	Clock      func() time.Time
	Logger     *slog.Logger          // default slog.Default(); a node waits at most a second for a line
	Registerer prometheus.Registerer // nil disables metrics

	// Transport connects the nodes. Default TCP. Tests use MemNetwork or package
	// storetest. With any other than TCP, the node cannot tell whether it needs TLS.
	Transport Transport
	// Hooks are for tests. Leave them empty in production.
	Hooks Hooks

	embeddedSlot //nolint:unused // backend.Replicate puts its state machine here, through statemachine.Embed
}

// embeddedSlot lets Config embed the slot without exporting a field.
type embeddedSlot = statemachine.Slot //nolint:unused // package statemachine calls its promoted method

// DiskOp describes a write that is about to happen.
type DiskOp struct {
	Kind    string // "append", "truncate", "stable", "snapshot", "remove" (a snapshot)
	Entries int    // log entries, for "append"
}

// Hooks lets tests inject faults into a node.
type Hooks struct {
	// Disk wraps every write to stable storage. It must call write at most once. It
	// may delay it, fail before or after it, or hang. It runs on other goroutines
	// than raft's, one call at a time for the log.
	Disk func(op DiskOp, write func() error) error
	// BeforeApply runs on the Apply goroutine before each command.
	BeforeApply func(e Entry)
	// AfterApply runs on the Apply goroutine after each command of a Replicated. check returns
	// an error if a snapshot of the state would now be refused.
	AfterApply func(e Entry, check func() error)
	// Inspect is set by package storetest, which compares the nodes of a Replicated with it. Set it to nil in a test
	// that makes them differ on purpose. Its argument is opaque.
	Inspect func(call any)
	// Memory replaces the process's memory limit and its live heap, both in bytes. A limit of 0 means none.
	Memory func() (limit, live int64)
}

// memory returns the node's memory limit and live heap.
func (h Hooks) memory() (u memory.Usage) {
	if h.Memory == nil {
		return memory.Read()
	}
	u.Limit, u.Live = h.Memory()
	return u
}

// withDefaults returns a copy of c in which the unset fields have their defaults.
func (c Config) withDefaults() Config {
	c.Profile = cmp.Or(c.Profile, LAN)
	c.Version = cmp.Or(c.Version, 1)
	c.LogStore = cmp.Or(c.LogStore, WAL)
	c.JoinHelp = cmp.Or(c.JoinHelp, "to rejoin, start it with an empty DataDir and no Peers, and call Join on a member")
	c.MaxCommandBytes = cmp.Or(c.MaxCommandBytes, 1<<20)
	c.SnapshotInterval = min(cmp.Or(c.SnapshotInterval, 30*time.Second), math.MaxInt64/2) // jitter can double it
	c.VerifyInterval = cmp.Or(c.VerifyInterval, time.Minute)
	c.KeyRetention = cmp.Or(c.KeyRetention, 24*time.Hour)
	c.MaxKeys = cmp.Or(c.MaxKeys, 100_000)
	c.TrailingLogs = cmp.Or(c.TrailingLogs, 8192)
	c.SnapshotRetain = cmp.Or(c.SnapshotRetain, 2)
	c.CommitTimeout = cmp.Or(c.CommitTimeout, 10*time.Millisecond)
	c.DiskDeadline = cmp.Or(c.DiskDeadline, 5*c.Profile.Heartbeat)
	c.Logger = syncutil.NewTimedLogger(cmp.Or(c.Logger, slog.Default()))
	if c.Transport == nil {
		c.Transport = TCP{}
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	for _, p := range c.Peers {
		if p.ID == c.NodeID && c.AdvertiseAddr == "" {
			c.AdvertiseAddr = p.Addr
		}
	}
	c.BindAddr = cmp.Or(c.BindAddr, c.AdvertiseAddr)
	return c
}

// Check validates the configuration as Open does, without opening the data directory.
func (c Config) Check() error {
	c = c.withDefaults()
	err := cmp.Or(c.validate(), c.checkExposure())
	if c.TLS != nil {
		_, tlsErr := network.NewTLSFiles(network.TLSPaths(*c.TLS), c.NodeID)
		err = errors.Join(err, tlsErr)
	}
	_, keysErr := storage.ReadKeys(c.EncryptionKeyFile)
	return errors.Join(err, keysErr)
}

// validate checks a configuration that already has its defaults. It reads no files.
func (c Config) validate() error {
	if !network.ValidID(c.NodeID) {
		return fmt.Errorf("raftstore: node id %q must have 1 to 63 characters from [A-Za-z0-9._-]", c.NodeID)
	}
	if c.DataDir == "" {
		return errors.New("raftstore: DataDir is required")
	}
	if c.BindAddr == "" {
		return errors.New("raftstore: BindAddr, AdvertiseAddr or an entry of this node in Peers is required")
	}
	p := c.Profile
	if p.Lease <= 0 || p.Lease > p.Heartbeat || p.Heartbeat > p.Election {
		return fmt.Errorf("raftstore: timer profile %v: need 0 < lease <= heartbeat <= election", p)
	}
	if c.MaxCommandBytes < 0 || c.MaxCommandBytes > maxFrame {
		return fmt.Errorf("raftstore: MaxCommandBytes %d: at most %d", c.MaxCommandBytes, maxFrame)
	}
	if c.KeyRetention < 0 || c.MaxKeys < 0 {
		return errors.New("raftstore: KeyRetention and MaxKeys must not be negative")
	}
	if c.SnapshotInterval < 0 {
		return errors.New("raftstore: SnapshotInterval must not be negative")
	}
	if len(c.Build) > maxBuildBytes || !utf8.ValidString(c.Build) {
		return fmt.Errorf("raftstore: Build must be text of at most %d bytes, such as the hash of a commit", maxBuildBytes)
	}
	if c.MaxSwitchPause < 0 {
		return errors.New("raftstore: MaxSwitchPause must not be negative; 0 means no limit")
	}
	if c.ReplaysFrom > c.Version {
		return fmt.Errorf("raftstore: ReplaysFrom is %d, but must not exceed Version, which is %d", c.ReplaysFrom, c.Version)
	}
	return c.validatePeers()
}

// needsLocalPeers reports whether nothing protects the node's TCP port, so that it must serve only its own host and Unix user.
// Any other Transport protects its own connections.
func (c Config) needsLocalPeers() bool {
	switch c.Transport.(type) {
	case TCP, *TCP:
		return c.TLS == nil && !c.AllowPlaintext
	}
	return false
}

// checkExposure refuses an unprotected port that other hosts can reach.
func (c Config) checkExposure() error {
	if host, _, err := net.SplitHostPort(c.BindAddr); err == nil && c.needsLocalPeers() && !netutil.IsLoopback(host) {
		return fmt.Errorf("raftstore: other hosts can reach %s, and without TLS they could read and change the log: "+
			"set Config.TLS, or allow it explicitly (Config.AllowPlaintext)", c.BindAddr)
	}
	return nil
}

// validatePeers checks that the ids and addresses in Peers are unique, and that the list includes this node. Only the peer
// of a single-node cluster may omit its address.
func (c Config) validatePeers() error {
	if len(c.Peers) == 0 {
		return nil
	}
	ids, addrs := map[string]bool{}, map[string]bool{}
	for _, p := range c.Peers {
		if !network.ValidID(p.ID) || ids[p.ID] {
			return fmt.Errorf("raftstore: peer id %q is invalid or listed twice", p.ID)
		}
		if addrs[p.Addr] || (p.Addr == "" && len(c.Peers) > 1) {
			return fmt.Errorf("raftstore: peer address %q is empty or listed twice", p.Addr)
		}
		ids[p.ID], addrs[p.Addr] = true, true
	}
	if !ids[c.NodeID] {
		return fmt.Errorf("raftstore: node %q is not in its own list of peers", c.NodeID)
	}
	return nil
}

// maxBuildBytes is the maximum length of Config.Build.
const maxBuildBytes = 64

// maxFrame is the maximum payload of a message between nodes, in bytes.
const maxFrame = 64 << 20

// LogStore selects the storage of a node's log.
type LogStore string

// The log stores. A node that is started with a different one copies its log to it.
const (
	// WAL is hashicorp/raft-wal, which syncs once per append. The default.
	WAL LogStore = "wal"
	// Bolt is hashicorp/raft-boltdb, which syncs twice.
	Bolt LogStore = "bolt"
)
