package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// narrow is a network with little bandwidth.
type narrow struct{ raftstore.Transport }

func (n narrow) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.Transport.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return narrowConn{c}, nil
}

type narrowConn struct{ net.Conn }

const bandwidth = 600 << 10 // bytes per second

func (c narrowConn) Write(p []byte) (written int, err error) {
	if len(p) < 1<<10 { // net/rpc sends its small calls under a mutex
		return c.Conn.Write(p)
	}
	for err == nil && written < len(p) {
		part := p[written:min(written+16<<10, len(p))]
		time.Sleep(time.Duration(len(part)) * time.Second / bandwidth)
		var n int
		n, err = c.Conn.Write(part)
		written += n
	}
	return written, err
}

// A message may take longer than any timeout, as long as it moves on.
func TestALargeCommandIsCommittedOverASlowNetwork(t *testing.T) {
	testutil.Slow(t)
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.MaxCommandBytes, cfg.Transport = 8<<20, narrow{cfg.Transport}
		}})
		leader := c.Leader()
		leader.Propose(bytes.Repeat([]byte("x"), 8<<20))
		leader.Propose([]byte("next"))
		c.Same()
	})
}

// A leader whose followers answer, but store nothing, says so.
func TestWhenNothingIsCommittedTheLeaderSaysWhy(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		m := Meters{}
		c := VirtualCluster(t, storetest.Options{Tune: m.Attach})
		leader := c.Leader()
		c.Applied()
		for _, n := range c.Others(leader) {
			n.Disk.Hang()
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go leader.Store().Propose(ctx, []byte("x"))
		c.Until("the leader to say why", func() bool {
			st, _ := member(leader, leader.ID)
			return !st.Healthy && strings.Contains(st.Problem, "is not stored on "+c.Others(leader)[0].ID+", "+c.Others(leader)[1].ID)
		})
		if m.Sum(t, "ha_dispatcher_raftstore_commit_stalled_seconds") == 0 {
			t.Error("the metric says that all is well")
		}
		for _, n := range c.Others(leader) {
			n.Disk.Heal()
		}
		c.Leader().Propose([]byte("y"))
		c.Until("all to be well", func() bool {
			for _, m := range c.Leader().Store().Status().Members {
				if !m.Healthy {
					return false
				}
			}
			return true
		})
	})
}

// medianOf has independent callers, who pause for up to six syncs between their calls. It returns a number of syncs.
func medianOf(callers int, syncTime time.Duration, before, call func()) float64 {
	const calls = 15
	times := make([]time.Duration, callers*calls)
	var all sync.WaitGroup
	for caller := range callers {
		all.Go(func() {
			dice := rand.New(rand.NewPCG(uint64(caller), 0))
			for i := range calls {
				time.Sleep(time.Duration(dice.Int64N(int64(6 * syncTime))))
				before()
				began := time.Now()
				call()
				times[caller*calls+i] = time.Since(began)
			}
		})
	}
	all.Wait()
	slices.Sort(times)
	return float64(times[len(times)/2]) / float64(syncTime)
}

// Messages and computing take no time here, so only syncs and timers count.
func TestLatenciesInSyncs(t *testing.T) {
	for _, syncTime := range []time.Duration{200 * time.Microsecond, 2 * time.Millisecond, 10 * time.Millisecond} {
		t.Run(fmt.Sprint(syncTime), func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) { checkLatencies(t, syncTime) })
		})
	}
}

func checkLatencies(t *testing.T, syncTime time.Duration) {
	c := storetest.Replicate(t, func(sum *int, n int) (int, error) {
		*sum += n
		return *sum, nil
	}, LAN(storetest.Options{}))
	leader, follower := c.Leader().Inside(), c.Others(c.Leader())[0].Inside()
	for _, n := range c.Nodes {
		n.Disk.Slow(syncTime)
	}
	ctx := t.Context()
	must := func(n int, err error) int {
		assert.ErrorIs(t, "a call", err, nil)
		return n
	}
	check := func(what string, most float64, callers int, before, call func()) {
		if got := medianOf(callers, syncTime, before, call); got > most {
			t.Errorf("%s takes %.2f syncs, want at most %.2f", what, got, most)
		}
	}
	nothing := func() {}
	write := func() { must(leader.Do(ctx, 1)) }
	var sum int
	forward := func() { sum = must(follower.Do(ctx, 1)) }

	check("a write", 1, 1, nothing, write)
	check("a follower's write", 1, 1, nothing, forward)
	check("a write among 32 callers", 1.7, 32, nothing, write)
	check("a follower's read after a write", 0, 1, forward, func() { must(0, follower.Read(ctx, func(*int) {})) })
	untilOffer := max(float64(2*time.Millisecond)/float64(syncTime)-1, 0)
	check("a follower's watcher", untilOffer, 1, forward, func() { must(0, follower.Wait(ctx, func(n *int) bool { return *n >= sum })) })

	var writers sync.WaitGroup
	defer writers.Wait()
	for range 8 {
		writers.Go(func() {
			for range 100 {
				write()
			}
		})
	}
	check("a read on a busy leader", 0, 2, nothing, func() { must(0, leader.Read(ctx, func(*int) {})) })
	behindSync := 0.0
	if syncTime < time.Millisecond {
		behindSync = 1
	}
	check("a busy follower's read after a write", behindSync, 1, forward, func() { must(0, follower.Read(ctx, func(*int) {})) })
}

// wrapper adds a prefix, so its Stamp can't use the space that it gets.
type wrapper struct{ List }

var _ raftstore.Stamper = (*wrapper)(nil)

func (*wrapper) Stamp(data []byte, version uint32) []byte {
	return fmt.Appendf(nil, "v%d %s", version, data)
}

func TestAStampMayBeANewSlice(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := storetest.New(t, func() *wrapper { return &wrapper{} }, LAN(storetest.Options{}))
		leader := c.Leader()
		var all sync.WaitGroup
		for i := range 50 {
			all.Go(func() { leader.Propose(fmt.Appendf(nil, "command %d", i)) })
		}
		all.Wait()
		seen := make(map[string]bool)
		for _, cmd := range leader.Inside().All() {
			seen[string(cmd)] = true
		}
		for i := range 50 {
			if want := fmt.Sprintf("v1 command %d", i); !seen[want] {
				t.Errorf("no %q", want)
			}
		}
	})
}

// The internal packages have their own types for these errors, which each exported function must convert.
func TestMissingKeysAndDamageAreReportedWithExportedTypes(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		key := filepath.Join(t.TempDir(), "key")
		writeFile(t, key, newKey())
		c := VirtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.EncryptionKeyFile = key }})
		n := c.Leader()
		check := func(when, keyFile string, want any) {
			t.Helper()
			cfg := n.Config()
			cfg.EncryptionKeyFile = keyFile
			got := make(map[string]error)
			_, got["Open"] = raftstore.Open(t.Context(), cfg, &List{})
			_, got["Replicate"] = raftstore.Replicate(t.Context(), cfg, func(*int, int) (int, error) { return 0, nil })
			_, got["Inspect"] = raftstore.Inspect(n.Dir, keyFile)
			got["ExportSnapshot"] = raftstore.ExportSnapshot(n.Dir, keyFile, "", &List{}, io.Discard)
			got["RecoverPeers"] = raftstore.RecoverPeers(n.Dir, keyFile, &List{}, peersOf(c.Nodes))
			for name, err := range got {
				if !errors.As(err, want) {
					t.Errorf("%s, %s returned %T (%v), want a match for %T", when, name, err, err, want)
				}
			}
		}
		n.Crash()
		check("without the log's key", "", new(*raftstore.KeyError))

		n.Start()
		var archive bytes.Buffer
		if err := c.Leader().Store().SaveSnapshot(c.Ctx(), &archive); err != nil {
			t.Fatal(err)
		}
		n.Crash()
		check("without the snapshot's key", "", new(*raftstore.KeyError))
		if _, err := raftstore.DecryptArchive(&archive, ""); !errors.As(err, new(*raftstore.KeyError)) {
			t.Errorf("DecryptArchive returned %T (%v), want a KeyError", err, err)
		}

		for _, file := range []string{"votes.db", "node.json"} {
			writeFile(t, filepath.Join(n.Dir, file), "garbage")
			check("with a damaged "+file, key, new(*raftstore.DamagedError))
		}
	})
}

// appendsLeft is how many more times a node may append to its log.
type appendsLeft struct{ atomic.Int64 }

const unlimited = math.MaxInt64

func limitAppends(id string) (*appendsLeft, storetest.Options) {
	left := new(appendsLeft)
	left.Store(unlimited)
	return left, storetest.Options{Tune: func(cfg *raftstore.Config) {
		cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
			if cfg.NodeID == id && op.Kind == "append" && left.Add(-1) < 0 {
				return errors.New("not yet")
			}
			return write()
		}
	}}
}

func (l *appendsLeft) usedUp() bool { return l.Load() < 0 }

// moreThanAMessage is a number of entries that the leader does not send at once.
const moreThanAMessage = 1100

func TestANodeThatCatchesUpDoesNotVoteForAFormerMember(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		left, options := limitAppends("n2")
		c := VirtualCluster(t, options)
		c.Leader()
		leader, wiped := c.Nodes[0], c.Nodes[1]
		former := c.Nodes[2]
		leader.Lead()
		for range moreThanAMessage {
			leader.Propose([]byte("x"))
		}
		c.Applied()
		former.Crash()
		c.Try("the removal", func(ctx context.Context) error { return leader.Store().Remove(ctx, former.ID) })
		added := c.Add()
		c.Try("a join", func(ctx context.Context) error {
			return leader.Store().Join(ctx, raftstore.Peer{ID: added.ID, Addr: added.Addr}, true)
		})

		wiped.Crash()
		assert.ErrorIs(t, "emptying the disk", os.RemoveAll(wiped.Dir), nil)
		left.Store(1)
		wiped.Start()
		c.Until("a part of the log to arrive", left.usedUp)
		wiped.Crash()
		left.Store(unlimited)
		for _, addr := range []string{leader.Addr, added.Addr} {
			c.Network.Cut(addr, wiped.Addr)
			c.Network.Cut(addr, former.Addr)
		}
		wiped.Start()
		former.Start()
		time.Sleep(time.Minute)
		if former.Store().IsLeader() {
			t.Error("the former member leads a second cluster")
		}
	})
}

func TestANodeThatLosesItsDiskTwiceIsNotPromotedEarly(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		left, options := limitAppends("n3")
		c := VirtualCluster(t, options)
		c.Leader()
		leader, wiped := c.Nodes[0], c.Nodes[2]
		leader.Lead()
		for appends := range int64(2) {
			wiped.Crash()
			assert.ErrorIs(t, "emptying the disk", os.RemoveAll(wiped.Dir), nil)
			for range appends * moreThanAMessage {
				leader.Propose([]byte("x"))
			}
			left.Store(appends)
			wiped.Start()
			c.Until("the log to stop arriving", left.usedUp)
			time.Sleep(3 * time.Second)
		}
		if m := leader.Store().Status().Members[2]; m.Voter {
			t.Errorf("it has a vote with %d entries: %+v", wiped.Store().Status().LastIndex, m)
		}
		if wiped.Store().Status().Waiting == "" {
			t.Error("its own status does not say that it is catching up")
		}
		left.Store(unlimited)
		c.Until("the promotion", func() bool { return leader.Store().Status().Members[2].Voter })
	})
}

func TestAnAdmittedNodeHasTheLeadersTermBeforeItsLog(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var c *storetest.Cluster[*List]
		var wiped atomic.Bool
		cutOffOnAdmission := writerFunc(func(line []byte) {
			if wiped.Load() && bytes.Contains(line, []byte("admitted to the cluster")) {
				c.Network.Isolate(c.Nodes[2].Addr)
				wiped.Store(false)
			}
		})
		c = VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.Logger = slog.New(slog.NewTextHandler(cutOffOnAdmission, nil))
		}})
		c.Leader()
		leader, node := c.Nodes[0], c.Nodes[2]
		leader.Lead()
		node.Crash()
		assert.ErrorIs(t, "emptying the disk", os.RemoveAll(node.Dir), nil)
		wiped.Store(true)
		node.Start()
		c.Until("the admission", func() bool { return !wiped.Load() })
		node.Crash()
		node.Start()
		if got, want := node.Store().Status().Term, leader.Store().Status().Term; got != want {
			t.Errorf("it has the term %d, so it would accept a leader from before %d", got, want)
		}
	})
}

type writerFunc func([]byte)

func (f writerFunc) Write(p []byte) (int, error) {
	f(p)
	return len(p), nil
}

func TestAnIdempotencyKeyMustFitItsHeader(t *testing.T) {
	const mark = httpwire.KeyMarkSeparator
	for _, header := range []string{"\xff", " k", "k ", mark + "m", "k" + mark, "k" + mark + httpwire.RetrySuffix} {
		_, _, err := httpwire.SplitKey(header)
		assert.ErrorIs(t, fmt.Sprintf("the header %q", header), err, errs.ErrInvalidKey)
	}
}
