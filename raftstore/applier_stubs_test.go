package raftstore

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// unapplied is the committed commands of a follower that is stuck at the first of them.
type unapplied struct {
	commands []string
	data     []weak.Pointer[byte] // of each command, as the node has received it
	last     uint64
	resume   func() // from then on, a command takes a millisecond
}

func withUnapplied(t *testing.T, test func(*rig, unapplied)) {
	withRig(t, func(g *rig) {
		wait, resume := g.barrier()
		g.config.TrailingLogs = 1
		g.config.Hooks.BeforeApply = func(Entry) {
			wait()
			time.Sleep(time.Millisecond)
		}
		g.open()
		g.awaitOffice()
		g.n2.lead()
		b := unapplied{resume: resume}
		for i := range 50 {
			b.commands = append(b.commands, fmt.Sprintf("%4096d", i))
			g.n2.replicate(raft.Log{Data: []byte(b.commands[i])})
			b.last = g.node.Position().Index
			var cached raft.Log
			g.want("reading the entry", g.storage.Log.GetLog(b.last, &cached), nil)
			b.data = append(b.data, weak.Make(&cached.Data[0]))
			g.n2.commit()
		}
		test(g, b)
	})
}

func (b unapplied) wantApplied(g *rig) {
	g.t.Helper()
	g.until("the commands to be applied", func() bool { return g.applier.applied.get() >= b.last })
	g.must(g.machine.String() == strings.Join(b.commands, ""), "the state has the commands %v", strings.Fields(g.machine.String()))
}

func TestEntriesThatWaitToBeAppliedAreNotKeptInMemory(t *testing.T) {
	withUnapplied(t, func(g *rig, b unapplied) {
		flushCache := g.n2.after(g.node.Position(), make([]raft.Log, 1000)...)
		g.must(g.n2.send(flushCache), "the node stores no more entries")
		g.must(g.n3.getsVote(g.n2.term+1), "the node does not vote")
		synctest.Wait()
		runtime.GC()
		kept := slices.DeleteFunc(b.data[1:], func(p weak.Pointer[byte]) bool { return p.Value() == nil })
		g.must(len(kept) == 0, "%d waiting entries are in memory", len(kept))
		b.resume()
		b.wantApplied(g)
	})
}

func TestACompactionKeepsTheEntriesThatWaitToBeApplied(t *testing.T) {
	withUnapplied(t, func(g *rig, b unapplied) {
		taken := g.begin(func() error { return g.node.Raft.Snapshot().Error() })
		b.resume()
		g.want("the snapshot", taken(), nil)
		first, _ := g.storage.Log.FirstIndex()
		g.must(first > 1 && g.applier.applied.get() < b.last, "the log was not compacted while entries were waiting")
		b.wantApplied(g)
	})
}

func TestAReceivedSnapshotKeepsTheEntriesThatWaitToBeApplied(t *testing.T) {
	withUnapplied(t, func(g *rig, b unapplied) {
		var data bytes.Buffer
		state := func(w io.Writer) error { return errOnly(io.WriteString(w, "later")) }
		g.want("writing a snapshot", format.WriteSnapshot(&data, g.applier.metadata.Load(), state), nil)
		q := &raft.InstallSnapshotRequest{
			RPCHeader: g.n2.header(), SnapshotVersion: 1, Term: g.n2.term, LastLogTerm: g.n2.term, LastLogIndex: b.last + 10,
			Configuration: membersEntry("n1", "n2", "n3").Data, ConfigurationIndex: 1, Size: int64(data.Len()),
		}
		installed := g.begin(func() error {
			return g.n2.trans.InstallSnapshot("n1", "n1", q, new(raft.InstallSnapshotResponse), &data)
		})
		b.resume()
		g.want("the snapshot", installed(), nil)
		g.want("the node", g.Err(), nil)
		g.wantState("later")
	})
}

func TestANodeStopsIfAnEntryThatWaitsToBeAppliedIsGone(t *testing.T) {
	for name, replaced := range map[string]bool{"deleted": false, "replaced": true} {
		t.Run(name, func(t *testing.T) {
			withUnapplied(t, func(g *rig, b unapplied) {
				g.want("deleting it", g.storage.Log.DeleteRange(b.last, b.last), nil)
				if replaced {
					g.want("replacing it", g.storage.Log.StoreLog(&raft.Log{Index: b.last, Term: g.n2.term + 1}), nil)
				}
				b.resume()
				g.until("the node to stop", func() bool { return g.Err() != nil })
				g.wantText("the reason", g.Err(), fmt.Sprint("cannot read the committed log entry ", b.last))
			})
		})
	}
}

func TestALeaderSendsWholeEntriesWhileTheyWaitToBeApplied(t *testing.T) {
	withUnapplied(t, func(g *rig, b unapplied) {
		var received atomic.Pointer[raft.Log]
		g.n3.play(script{append: func(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) {
			if len(q.Entries) > 0 && q.Entries[0].Index == b.last {
				received.Store(q.Entries[0])
			}
			if received.Load() == nil && q.PrevLogEntry >= b.last {
				r.Success, r.LastLog = false, b.last-1
			}
		}})
		g.n2.die()
		g.until("the entry to be sent", func() bool { return received.Load() != nil })
		g.must(string(received.Load().Data) == b.commands[len(b.commands)-1], "the follower got %d bytes", len(received.Load().Data))
	})
}
