package raftstore

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// flooredTape is a tape whose versions are command sets. A command is stamped with the set in use.
type flooredTape struct{ *tape }

func (flooredTape) Traits() statemachine.Traits {
	return statemachine.Traits{OldestVersion: commandset.Oldest}
}

func (flooredTape) Stamp(data []byte, version uint32) []byte { return append(data, byte(version)) }

// program starts the node as one of the sorts of machine that have different floors.
type program func(g *rig) (*Store, error)

func customMachine(g *rig) (*Store, error) { return Open(g.ctx(), g.config, new(tape)) }

func withCommandSets(g *rig) (*Store, error) {
	g.machine = new(tape)
	return Open(g.ctx(), g.config, flooredTape{g.machine})
}

func replicatedSum(g *rig) (*Store, error) {
	node, err := Replicate(g.ctx(), g.config, func(sum *int, n int) (int, error) { return *sum + n, nil })
	if err != nil {
		return nil, err
	}
	return node.Store, nil
}

// run crashes the node if it is running, and starts it with p.
func (g *rig) run(p program) {
	g.t.Helper()
	if g.Store != nil {
		g.Crash()
	}
	s, err := p(g)
	g.want("the start", err, nil)
	g.Store = s
	g.t.Cleanup(s.Crash)
}

// release is the script of a peer with command set 12, whose hello is then changed.
func release(change func(*liveness.Hello)) script {
	return script{hello: func(h *liveness.Hello) {
		h.Version = commandset.Oldest
		change(h)
	}}
}

var thisRelease = release(func(*liveness.Hello) {})

// lastRelease is the script of a peer of release 0.9.0 in data format 2.
var lastRelease = release(func(h *liveness.Hello) { h.Release, h.Formats.Active = 0, format.DataFormat2 })

// leaveOldData leaves the node stopped, with the data of an earlier release: command set 11, and data format 1. The stand-ins
// have been upgraded.
func (g *rig) leaveOldData() {
	g.config.Version = commandset.Oldest - 1
	g.play(thisRelease)
	g.open()
	g.awaitOffice()
	g.Crash()
	g.changeNodeInfo(func(info *storage.NodeInfo) { info.Format, info.Release = 2, 0 })
	g.config.Version = commandset.Oldest
}

func (g *rig) changeNodeInfo(change func(*storage.NodeInfo)) {
	dir := assert.Must(storage.OpenDir(g.config.DataDir, "n1", nil))
	defer dir.Close()
	g.want("changing node.json", dir.Update(change), nil)
}

// wantFailedStart checks that a start fails with ErrPeerTooOld, says why and what to do, and changes no file.
func (g *rig) wantFailedStart(p program, texts ...string) {
	g.t.Helper()
	g.config.LogStore = Bolt // a start that goes on converts the log
	before := g.files()
	s, err := p(g)
	if err == nil {
		s.Crash()
	}
	g.want("the start", err, ErrPeerTooOld)
	assert.Contains(g.t, err, texts...)
	after := g.files()
	g.must(maps.Equal(before, after), "the files were %v and are %v, want the same names and contents",
		slices.Sorted(maps.Keys(before)), slices.Sorted(maps.Keys(after)))
}

// files returns the contents of the node's files by their paths.
func (g *rig) files() map[string]string {
	files := map[string]string{}
	g.want("reading the files", filepath.WalkDir(g.config.DataDir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files[path] = string(assert.Must(os.ReadFile(path)))
		}
		return err
	}), nil)
	return files
}

// oldPeer is a peer that is below the floor of a program.
type oldPeer struct {
	program program
	script  script
	reason  string
}

var oldPeers = map[string]oldPeer{
	"an older command set": {withCommandSets, release(func(h *liveness.Hello) { h.Release, h.Version = 0, 11 }), "has command set 11"},
	"a hold":               {withCommandSets, release(func(h *liveness.Hello) { h.Version = 11 }), "by its release or a hold, but needs 12"},
	"a Replicated without a build": {
		replicatedSum, release(func(h *liveness.Hello) {
			lastRelease.hello(h)
			h.Build = ""
		}),
		"does not run Replicate of release 0.9.0",
	},
	"a machine without the method Stopping": {
		customMachine, script{hello: lastRelease.hello, lacksMethods: true}, "a release of the library before 0.9.0",
	},
}

const firstRemedy = "finish the upgrade of all nodes on 0.9.0 first; or save a backup, stop all nodes"

func TestTheFirstStartFailsBesideAnOldPeerAndChangesNothing(t *testing.T) {
	eachCase(t, withRig, oldPeers, func(g *rig, old oldPeer) {
		g.leaveOldData()
		g.n3.play(old.script)
		g.wantFailedStart(old.program, "n3 ", old.reason, firstRemedy)
		g.n3.die()
		g.run(old.program)
		g.awaitOffice()
	})
}

var inFormat1 = release(func(h *liveness.Hello) { h.Release, h.Formats.Active = 0, format.DataFormat1 })

func TestTheFirstStartFailsBesideAPeerThatWritesDataFormat1(t *testing.T) {
	withRig(t, func(g *rig) {
		g.leaveOldData()
		g.n3.play(inFormat1)
		g.wantFailedStart(replicatedSum, "n3 still writes data format 1", "stop all nodes, and upgrade them at once, with unchanged types")
	})
}

// replaceWithFirstRelease makes the stand-in's address end each connection without a response, as release 0.1.0 does.
func (p *standIn) replaceWithFirstRelease() {
	p.die()
	ln := assert.Must(p.rig.config.Transport.Listen(p.Addr))
	p.rig.t.Cleanup(func() { ln.Close() })
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			conn.Read(make([]byte, 1024))
			conn.Close()
		}
	}()
}

func TestTheFirstStartFailsBesideTheFirstRelease(t *testing.T) {
	withRig(t, func(g *rig) {
		g.leaveOldData()
		g.n3.replaceWithFirstRelease()
		g.changeNodeInfo(func(info *storage.NodeInfo) { info.Cluster = "" })
		g.wantFailedStart(withCommandSets, "n3 closes the connection, as release 0.1.0 does", firstRemedy)
	})
}

func TestTheFirstStartSucceedsBesideAPeerThatMayBeAboveTheFloor(t *testing.T) {
	plays := func(s script) func(*rig) { return func(g *rig) { g.n3.play(s) } }
	type peer struct {
		program program
		prepare func(*rig)
	}
	eachCase(t, withRig, map[string]peer{
		"0.9.0 with command sets":   {withCommandSets, plays(script{hello: lastRelease.hello, lacksMethods: true})},
		"0.9.0 with any machine":    {customMachine, plays(lastRelease)},
		"0.9.0 in data format 2":    {replicatedSum, plays(script{hello: lastRelease.hello, lacksMethods: true})},
		"0.9.0 without data":        {replicatedSum, plays(release(func(h *liveness.Hello) { h.Release, h.LostData = 0, true }))},
		"this release in format 1":  {replicatedSum, plays(release(func(h *liveness.Hello) { h.Formats.Active = format.DataFormat1 }))},
		"one that ends connections": {withCommandSets, func(g *rig) { g.n3.replaceWithFirstRelease() }}, // 0.1.0 has no cluster ID
		"one that is starting too, on the data of 0.1.0": {withCommandSets, func(g *rig) {
			g.changeNodeInfo(func(info *storage.NodeInfo) { info.Cluster = "" })
			g.n3.play(script{connect: func() error { g.hang(); return nil }})
		}},
	}, func(g *rig, c peer) {
		g.leaveOldData()
		c.prepare(g)
		g.run(c.program)
		g.awaitOffice()
	})
}

// wantRefused checks that the node exchanges nothing with n3, and says why.
func (g *rig) wantRefused(reason string) {
	g.t.Helper()
	synctest.Wait()
	appends := g.n3.count("AppendEntries")
	g.want("an entry", errOnly(g.node.Commit(g.ctx(), format.NoOp(0))), nil)
	time.Sleep(3 * time.Second)
	assert.Equal(g.t, "the appends that n3 has received", g.n3.count("AppendEntries")-appends, 0)
	status := g.statusOf("n3")
	assert.Equal(g.t, "whether n3 is healthy", status.Healthy, false)
	assert.Contains(g.t, status.Problem, reason, "; upgrade it")

	_, err := g.n3.monitor.Probe(g.ctx(), realNode)
	g.want("a connection from n3", err, ErrRefused)
	assert.Contains(g.t, err, reason, "; upgrade it")
	assert.Equal(g.t, "whether n3 can call the node", errOnly(g.n3.call("Position", peerrpc.Request{})) == nil, false)
}

// wantAccepted checks that n3 gets the log and may connect.
func (g *rig) wantAccepted() {
	g.t.Helper()
	g.until("n3 to be healthy, and to have the log", func() bool {
		_, end := g.n3.self()
		return g.statusOf("n3").Healthy && end == g.node.Position()
	})
	g.n3.probe()
}

// found starts a new cluster with p, in which the node leads.
func (g *rig) found(p program) {
	g.config.Version = commandset.Oldest
	g.play(thisRelease)
	g.run(p)
	g.awaitOffice()
}

func TestALaterStartSucceedsBesideAnOldMemberAndRefusesIt(t *testing.T) {
	eachCase(t, withRig, oldPeers, func(g *rig, old oldPeer) {
		g.found(old.program)
		g.Crash()
		g.n3.play(old.script)
		before := g.n3.count("AppendEntries")
		g.run(old.program)
		g.awaitOffice()
		assert.Equal(g.t, "the appends that n3 has received since the start", g.n3.count("AppendEntries")-before, 0)
		g.wantRefused(old.reason)
		g.n3.play(lastRelease)
		g.wantAccepted()
	})
}

func TestAMemberThatTurnsOutToBeOldLosesItsConnections(t *testing.T) {
	eachCase(t, withRig, oldPeers, func(g *rig, old oldPeer) {
		g.found(old.program)
		g.want("a call of n3", errOnly(g.n3.call("Position", peerrpc.Request{})), nil)
		g.n3.play(old.script)
		g.n3.monitor.RenewHello() // leaves the other connections open
		g.wantRefused(old.reason)
		g.n3.play(thisRelease)
		g.wantAccepted()
	})
}

// withRefusedMember runs a test whose node has refused n3.
func withRefusedMember(t *testing.T, test func(g *rig, old script)) {
	withRig(t, func(g *rig) {
		old := release(func(h *liveness.Hello) { h.Release, h.Version = 0, 11 })
		g.found(withCommandSets)
		g.n3.play(old)
		g.n3.monitor.RenewHello()
		g.wantRefused("has command set 11")
		test(g, old)
	})
}

func TestARefusalOutlastsAFailedDial(t *testing.T) {
	withRefusedMember(t, func(g *rig, old script) {
		g.n3.play(script{hello: old.hello, connect: func() error { return errors.New("unreachable") }})
		time.Sleep(3 * time.Second)
		g.want("a connection from n3", errOnly(g.n3.monitor.Probe(g.ctx(), realNode)), ErrRefused)
	})
}

// Such a member sends no hello any more, so its refusal never ends. But it may know that this cluster has been replaced.
func TestARefusedMemberThatIsInAnotherClusterIsAskedForRecoveries(t *testing.T) {
	withRefusedMember(t, func(g *rig, _ script) {
		g.n3.locked(func() { g.n3.cluster = "recovered" })
		g.until("the node to ask n3 for recoveries", func() bool { return g.n3.count("Recoveries") > 0 })
	})
}

func TestARefusedMemberIsNoSuccessor(t *testing.T) {
	withRefusedMember(t, func(g *rig, _ script) {
		ineligible := reports(func(r *peerrpc.Reply) { r.CannotLead = "no Mesos" })
		g.n2.play(script{hello: thisRelease.hello, calls: ineligible.calls})
		assert.Equal(g.t, "the successor", g.election.ChooseSuccessor(g.ctx(), g.node.Raft.CurrentTerm(), g.node.Position()), "n2")
	})
}

// That release reads data format 2, and stops writing format 1 once it has the switch.
func TestAPeerInDataFormat1IsAcceptedAfterTheSwitch(t *testing.T) {
	withRig(t, func(g *rig) {
		g.leaveOldData()
		g.changeNodeInfo(func(info *storage.NodeInfo) { info.Release = format.Release })
		g.n3.play(inFormat1)
		commit := g.holdBackMetadata()
		g.run(replicatedSum)
		g.until("the election", g.IsLeader)
		g.wantText("the problem before the switch", g.statusOf("n3").Problem, "still writes data format 1")
		commit()
		g.awaitOffice()
		g.wantAccepted()
	})
}

func TestAnOldNodeCannotJoin(t *testing.T) {
	eachCase(t, withRig, oldPeers, func(g *rig, old oldPeer) {
		g.found(old.program)
		n4, n5 := g.addStandIn("n4"), g.addStandIn("n5")
		n4.play(old.script)
		err := g.Join(g.ctx(), n4.Peer, true)
		g.want("the join", err, ErrTooOld)
		g.wantText("its error", err, "upgrade it")
		n5.replaceWithFirstRelease()
		g.wantText("the join of release 0.1.0", g.Join(g.ctx(), n5.Peer, true), "does not answer as a node")
		assert.Equal(g.t, "the number of members", len(g.Status().Members), 3)
	})
}

func TestNoClusterIsFoundedWithAnOldPeer(t *testing.T) {
	eachCase(t, withRig, oldPeers, func(g *rig, old oldPeer) {
		g.config.Version = commandset.Oldest
		g.n2.play(thisRelease)
		g.n3.play(old.script)
		g.run(old.program)
		time.Sleep(5 * time.Second)
		assert.Equal(g.t, "the cluster", g.Status().Cluster, "")
		assert.Contains(g.t, g.Status().Waiting, old.reason)
		assert.NotContains(g.t, g.Status().Waiting, "does not answer")
		g.n3.play(lastRelease)
		g.awaitOffice()
	})
}

func TestAMachineWithCommandSetsRefusesAnOlderVersion(t *testing.T) {
	withRig(t, func(g *rig) {
		g.config.Version = commandset.Oldest - 1
		g.wantText("Open", errOnly(withCommandSets(g)), "needs command set 12 or later; leave it 0")
	})
}

// holdBackMetadata makes n2 store no metadata until commit is called. It still responds to heartbeats, so the leader stays.
func (g *rig) holdBackMetadata() (commit func()) {
	isMetadata := func(l *raft.Log) bool {
		return format.EntryKind(l) == format.EntryMetadata || format.EntryKind(l) == format.EntryMetadata2
	}
	wait, commit := g.barrier()
	g.n2.play(script{hello: thisRelease.hello, append: func(q *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) {
		if slices.ContainsFunc(q.Entries, isMetadata) {
			wait()
		}
	}})
	return commit
}

// awaitMetadataEntry starts p on old data while n3 is down. It returns once the node leads, and waits for the commit of new metadata.
func (g *rig) awaitMetadataEntry(p program) (commit func()) {
	g.leaveOldData()
	g.n3.die()
	commit = g.holdBackMetadata()
	g.run(p)
	g.until("the election", g.IsLeader)
	time.Sleep(100 * time.Millisecond)
	assert.Equal(g.t, "whether the leader serves before the metadata is committed", g.Status().Ready, false)
	return commit
}

func TestALeaderOfOldDataStampsNoCommandBelowTheFloor(t *testing.T) {
	withRig(t, func(g *rig) {
		commit := g.awaitMetadataEntry(withCommandSets)
		own := g.begin(func() error { return g.do("a") })
		forwarded := g.begin(func() error { return errOnly(g.n2.call("Propose", peerrpc.Request{Data: []byte("a")})) })
		commit()
		g.want("the commands", errors.Join(own(), forwarded()), nil)
		g.wantState("a\x0ca\x0c")
		assert.Equal(g.t, "the command set", g.MinVersion(), commandset.Oldest)
	})
}

func TestALeaderOfOldDataAppendsNoCommandBeforeTheSwitch(t *testing.T) {
	withRig(t, func(g *rig) {
		commit := g.awaitMetadataEntry(replicatedSum)
		end := g.node.Position()
		command := g.begin(func() error { return g.do("any entry") })
		assert.Equal(g.t, "the end of the log before the switch is committed", g.node.Position(), end)
		commit()
		g.want("the command", command(), nil)
		assert.Equal(g.t, "the data format", g.applier.metadata.Load().DataFormat, format.DataFormat2)
		assert.Equal(g.t, "the program's version while a member is absent", g.MinVersion(), commandset.Oldest-1)
	})
}

// nextLeader is the script of a peer that does not let the node lead after its start, and serves its reads.
func nextLeader(hello func(*liveness.Hello)) script {
	return script{hello: hello, abstains: true, calls: replies{"ReadIndex": func(_ *peerrpc.Request, r *peerrpc.Reply) { r.Index = 1 }}}
}

// A leader of release 0.9.0 keeps the old command set for as long as a member is absent.
func TestAFollowerForwardsNothingBelowTheFloor(t *testing.T) {
	eachCase(t, withRig, map[string]program{"command set": withCommandSets, "data format": replicatedSum}, func(g *rig, p program) {
		g.leaveOldData()
		g.play(nextLeader(lastRelease.hello))
		g.run(p)
		g.n2.lead()
		err := errOnly(g.Propose(g.within(time.Second), []byte("a")))
		g.want("a command", err, ErrNoLeader)
		g.wantText("its error", err, "upgrade all nodes")
		assert.Equal(g.t, "whether it looks like an unknown outcome", errors.Is(err, context.DeadlineExceeded), false)
		g.wantText("the status", g.Status().Waiting, "upgrade all nodes")

		waiting := g.begin(func() error { return g.do("b") })
		assert.Equal(g.t, "the forwarded commands", g.n2.count("Propose"), 0)
		raised := *g.applier.metadata.Load()
		raised.Version, raised.DataFormat = commandset.Oldest, g.applier.traits.dataFormat
		g.n2.replicate(raised.Entry())
		g.n2.commit()
		g.want("a command that has waited", waiting(), nil)
		assert.Equal(g.t, "the forwarded commands at the floor", g.n2.count("Propose"), 1)
		assert.Equal(g.t, "what it waits for at the floor", g.Status().Waiting, "")
	})
}

// otherEmbedded is an embedded machine with versions of its own, which returns the version of each entry.
type otherEmbedded struct {
	statemachine.Embedded
	version uint32
	host    statemachine.Host
}

func (m *otherEmbedded) Version() uint32            { return m.version }
func (m *otherEmbedded) OldestVersion() uint32      { return 0 }
func (m *otherEmbedded) Attach(h statemachine.Host) { m.host = h }
func (m *otherEmbedded) Snapshot() []byte           { return []byte{1} }
func (m *otherEmbedded) Restore([]byte) error       { return nil }

func (m *otherEmbedded) Apply(e statemachine.Entry, _ func(any) error) ([]byte, error) {
	return []byte{byte(e.Version)}, nil
}

// embeddedBackend is one whose versions are command sets.
type embeddedBackend struct{ *otherEmbedded }

func (embeddedBackend) OldestVersion() uint32 { return commandset.Oldest }

func withEmbedded(version uint32) script {
	return release(func(h *liveness.Hello) { h.EmbeddedVersion = version })
}

// stampedSet returns the command set that the leader gives to an entry of the embedded machine.
func (g *rig) stampedSet(m *otherEmbedded) uint32 {
	out, err := g.Propose(g.ctx(), m.host.Wrap([]byte{1}))
	g.want("a command of the embedded machine", err, nil)
	return uint32(out[0])
}

func TestAnEmbeddedBackendHasNoCommandSetUntilAllMembersHaveOne(t *testing.T) {
	withRig(t, func(g *rig) {
		m := &otherEmbedded{version: 13}
		statemachine.Embed(&g.config, embeddedBackend{m})
		g.found(replicatedSum)
		for _, version := range []uint32{0, 12, 13} {
			g.n2.play(withEmbedded(13))
			g.n3.play(withEmbedded(version))
			g.n2.monitor.RenewHello()
			g.n3.monitor.RenewHello()
			synctest.Wait()
			assert.Equal(g.t, "the command set", m.host.Version(), version)
		}
	})
}

// leaveEmbeddedEntry leaves the node stopped with an entry of the command set 9, and n3 down.
func (g *rig) leaveEmbeddedEntry() {
	m := &otherEmbedded{version: 9}
	g.config.Version = commandset.Oldest
	statemachine.Embed(&g.config, m)
	g.play(withEmbedded(9))
	g.run(replicatedSum)
	g.awaitOffice()
	assert.Equal(g.t, "the version of a machine without command sets", g.stampedSet(m), 9)
	g.Crash()
	g.n3.die()
}

func TestALeaderRaisesAnEmbeddedBackendToTheFloorWhileAMemberIsAbsent(t *testing.T) {
	withRig(t, func(g *rig) {
		g.leaveEmbeddedEntry()
		m := &otherEmbedded{version: 13}
		statemachine.Embed(&g.config, embeddedBackend{m})
		g.n2.play(withEmbedded(13))
		g.run(replicatedSum)
		g.awaitOffice()
		assert.Equal(g.t, "the command set of an entry", g.stampedSet(m), commandset.Oldest)
	})
}

func TestAFollowerExpectsTheEmbeddedCommandSetThatItsLeaderStamps(t *testing.T) {
	type leader struct{ release, want uint32 }
	eachCase(t, withRig, map[string]leader{"0.9.0": {0, 9}, "this release": {format.Release, 12}}, func(g *rig, c leader) {
		g.leaveEmbeddedEntry()
		m := &otherEmbedded{version: 13}
		statemachine.Embed(&g.config, embeddedBackend{m})
		g.n2.play(nextLeader(func(h *liveness.Hello) {
			lastRelease.hello(h)
			h.Release, h.EmbeddedVersion = c.release, 12
		}))
		g.run(replicatedSum)
		g.n2.lead()
		g.until("the replay", func() bool { return g.AppliedIndex() == g.Status().LastIndex })
		assert.Equal(g.t, "the command set", m.host.Version(), c.want)
	})
}
