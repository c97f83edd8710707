package raftstore

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// standIn speaks the protocols of a node. It stores every entry and grants every vote, unless its script says otherwise.
type standIn struct {
	Peer
	rig     *rig
	mux     *network.Mux
	monitor *liveness.Monitor
	client  *peerrpc.Client
	trans   *raft.NetworkTransport
	term    uint64 // in which it sends entries

	mu       sync.Mutex
	script   script
	cluster  string
	end      format.Position
	received map[string]int // calls, by method
}

// script changes the answers of a standIn. Each function is optional, and may block.
type script struct {
	connect    func() error
	hello      func(*liveness.Hello)
	append     func(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse)
	calls      replies
	timeoutNow func()
	// abstains keeps the real node from beginning a term, which it tries right after a restart.
	abstains bool
	// lacksMethods makes net/rpc reject the calls on new connections, as it does those that a release does not have.
	lacksMethods bool
	// refusedSnapshots is how many snapshots it refuses before it stores one.
	refusedSnapshots int
}

// replies has a function for each method whose reply is changed.
type replies map[string]func(*peerrpc.Request, *peerrpc.Reply)

func failsWith(err error) func(*peerrpc.Request, *peerrpc.Reply) {
	return func(_ *peerrpc.Request, r *peerrpc.Reply) { setReplyError(r, err) }
}

// reports is the script of a node that changes its reply to polls.
func reports(change func(*peerrpc.Reply)) script {
	return script{calls: replies{"Position": func(_ *peerrpc.Request, r *peerrpc.Reply) { change(r) }}}
}

// storesAfter is the script of a node that answers heartbeats at once, but stores entries only when wait has returned.
func storesAfter(wait func()) script {
	return script{append: func(q *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) {
		if len(q.Entries) > 0 {
			wait()
		}
	}}
}

var appliesNothing = script{hello: func(h *liveness.Hello) { h.Applied = 0 }}

// addStandIn starts a stand-in with an empty directory.
func (g *rig) addStandIn(id string) *standIn { return g.addStandInAt(Peer{id, id}) }

func (g *rig) addStandInAt(at Peer) *standIn {
	p := &standIn{Peer: at, rig: g, received: make(map[string]int)}
	ln, err := g.config.Transport.Listen(at.Addr)
	g.want("listening", err, nil)
	p.mux = network.NewMux(network.Config{NodeID: at.ID, Listener: ln, Dial: g.config.Transport.Dial, Logger: g.config.Logger})
	node := raftnode.New(at.ID, g.config.Logger, func(raftnode.Peer) error { return ErrNotLeader })
	node.Raft = new(raft.Raft) // it knows no leader
	p.client = peerrpc.NewClient(node, p.mux, LAN.Heartbeat)
	p.monitor = liveness.NewMonitor(node, p.mux, p.client, liveness.Config{
		Hello: p.hello, OnHello: func(liveness.Hello) {}, Floor: func() liveness.Floor { return liveness.Floor{} },
	})
	p.mux.SetHandlers(network.Handlers{
		RPC: func(conn net.Conn, _ string) {
			peerrpc.Serve(conn, func(s *peerrpc.ServerConn) any {
				if p.receive("RPC").lacksMethods {
					return s
				}
				return standInService{p, s}
			})
		},
		Recoveries: func(net.Conn, string) { p.receive("Recoveries") },
		Liveness:   p.monitor.Serve, Authorize: p.authorize, Self: p.self,
		MemberAt: func(addr string) string { return addr }, OnRemoved: func() {},
		CheckTarget: func(context.Context, string, string) error { return nil },
	})
	p.trans = raft.NewNetworkTransport(p.mux.StreamLayer(), 1, time.Second, io.Discard)
	p.mux.Start()
	go p.serveRaft()
	g.t.Cleanup(p.die)
	return p
}

func (p *standIn) die() {
	p.trans.Close()
	p.mux.Close()
}

func (p *standIn) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

// play replaces the script.
func (p *standIn) play(s script) { p.locked(func() { p.script = s }) }

// hangUp closes all connections, so that the node asks for a new hello.
func (p *standIn) hangUp() { p.mux.Disconnect(func(network.Connection) bool { return true }) }

// receive counts a call, and returns the script for it.
func (p *standIn) receive(method string) script {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.received[method]++
	return p.script
}

func (p *standIn) count(method string) (n int) {
	p.locked(func() { n = p.received[method] })
	return n
}

func (p *standIn) self() (cluster string, end format.Position) {
	p.locked(func() { cluster, end = p.cluster, p.end })
	return cluster, end
}

func (p *standIn) authorize(network.Caller) error {
	if s := p.receive("connect"); s.connect != nil {
		return s.connect()
	}
	return nil
}

func (p *standIn) hello(string) liveness.Hello {
	cluster, end := p.self()
	h := liveness.Hello{
		ID: p.ID, Release: format.Release, Incarnation: "first", Version: rigVersion, Build: "stand-in", Profile: liveness.Timers(LAN),
		Bootstrapper: "n1", Cluster: cluster, Empty: cluster == "", LostData: cluster == "", Applied: end.Index,
	}
	if s := p.receive("hello"); s.hello != nil {
		s.hello(&h)
	}
	return h
}

func (p *standIn) serveRaft() {
	for {
		select {
		case rpc := <-p.trans.Consumer():
			go func() { rpc.Respond(p.answerRaft(rpc), nil) }()
		case <-p.rig.t.Context().Done():
			return
		}
	}
}

func (p *standIn) answerRaft(rpc raft.RPC) any {
	switch q := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		_, err := io.Copy(io.Discard, rpc.Reader)
		s := p.receive("InstallSnapshot")
		return &raft.InstallSnapshotResponse{Term: q.Term, Success: err == nil && p.count("InstallSnapshot") > s.refusedSnapshots}
	case *raft.RequestPreVoteRequest:
		return &raft.RequestPreVoteResponse{Term: q.Term, Granted: !p.receive("RequestPreVote").abstains}
	case *raft.RequestVoteRequest:
		return &raft.RequestVoteResponse{Term: q.Term, Granted: true}
	case *raft.TimeoutNowRequest:
		if s := p.receive("TimeoutNow"); s.timeoutNow != nil {
			s.timeoutNow()
		}
		return &raft.TimeoutNowResponse{}
	case *raft.AppendEntriesRequest:
		r := &raft.AppendEntriesResponse{Term: q.Term, LastLog: q.PrevLogEntry, Success: true}
		if s := p.receive("AppendEntries"); s.append != nil {
			s.append(q, r)
		}
		end := format.Position{Term: q.PrevLogTerm, Index: q.PrevLogEntry}
		for _, e := range q.Entries {
			end = format.Position{Term: e.Term, Index: e.Index}
		}
		if r.Success {
			p.locked(func() { p.end = p.end.Max(end) })
		}
		return r
	}
	panic(fmt.Sprintf("a stand-in cannot answer a %T", rpc.Command))
}

func (p *standIn) answer(method string, q *peerrpc.Request, r *peerrpc.Reply) error {
	if change := p.receive(method).calls[method]; change != nil {
		change(q, r)
	}
	return nil
}

type standInService struct {
	*standIn
	*peerrpc.ServerConn
}

func (v standInService) Able(q *peerrpc.Request, r *peerrpc.Reply) error {
	return v.answer("Able", q, r)
}
func (v standInService) Checksum(q *peerrpc.Request, r *peerrpc.Reply) error {
	return v.answer("Checksum", q, r)
}
func (v standInService) Propose(q *peerrpc.Request, r *peerrpc.Reply) error {
	return v.answer("Propose", q, r)
}
func (v standInService) ProposeBatch(q *peerrpc.Request, r *peerrpc.Reply) error {
	return v.answer("ProposeBatch", q, r)
}
func (v standInService) ReadIndex(q *peerrpc.Request, r *peerrpc.Reply) error {
	return v.answer("ReadIndex", q, r)
}
func (v standInService) Remove(q *peerrpc.Request, r *peerrpc.Reply) error {
	return v.answer("Remove", q, r)
}
func (v standInService) Stopping(q *peerrpc.Request, r *peerrpc.Reply) error {
	return v.answer("Stopping", q, r)
}
func (v standInService) Transfer(q *peerrpc.Request, r *peerrpc.Reply) error {
	return v.answer("Transfer", q, r)
}

func (v standInService) Admit(q *peerrpc.Request, r *peerrpc.Reply) error {
	v.locked(func() { v.cluster = q.Cluster })
	v.monitor.RenewHello()
	return v.answer("Admit", q, r)
}

func (v standInService) Position(q *peerrpc.Request, r *peerrpc.Reply) error {
	_, end := v.self()
	r.Term, r.Index = end.Term, end.Index
	r.Fitness, r.Backers = new(peerrpc.Fitness), 2
	return v.answer("Position", q, r)
}

var realNode = raftnode.Peer{ID: "n1", Addr: "n1"}

// call calls a method of the real node.
func (p *standIn) call(method string, q peerrpc.Request) (peerrpc.Reply, error) {
	return p.client.Call(p.rig.ctx(), realNode, method, q)
}

// probe returns the hello of the real node.
func (p *standIn) probe() liveness.Hello {
	h, err := p.monitor.Probe(p.rig.ctx(), realNode)
	p.rig.want("a probe", err, nil)
	return h
}

func (p *standIn) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(p.ID), Addr: []byte(p.Addr)}
}

// send reports whether the real node accepts a message.
func (p *standIn) send(q *raft.AppendEntriesRequest) bool {
	var r raft.AppendEntriesResponse
	return p.trans.AppendEntries("n1", "n1", q, &r) == nil && r.Success
}

// after returns a message whose entries follow a position.
func (p *standIn) after(prev format.Position, entries ...raft.Log) *raft.AppendEntriesRequest {
	q := &raft.AppendEntriesRequest{RPCHeader: p.header(), Term: p.term, PrevLogTerm: prev.Term, PrevLogEntry: prev.Index}
	for i, e := range entries {
		e.Term, e.Index = p.term, prev.Index+uint64(i)+1
		format.AddChecksum(&e)
		q.Entries = append(q.Entries, &e)
	}
	return q
}

// replicate appends an entry to the log of the real node, without saying that it is committed.
func (p *standIn) replicate(entry raft.Log) {
	p.rig.t.Helper()
	p.rig.must(p.send(p.after(p.rig.node.Position(), entry)), "the node refused an entry of %s", p.ID)
}

// commit tells the real node that its whole log is committed.
func (p *standIn) commit() {
	q := p.after(p.rig.node.Position())
	q.LeaderCommitIndex = q.PrevLogEntry
	p.send(q)
	synctest.Wait()
}

// lead makes the real node follow the stand-in in a new term.
func (p *standIn) lead() (fallSilent func()) {
	p.term = p.rig.node.Raft.CurrentTerm() + 1
	p.replicate(raft.Log{Extensions: []byte{format.EntryNoOp}})
	p.commit()
	ctx, cancel := context.WithCancel(p.rig.t.Context())
	heartbeat := p.after(format.Position{})
	go func() {
		for retry.Sleep(ctx, LAN.Heartbeat/4) {
			p.send(heartbeat)
		}
	}()
	return cancel
}

// getsVote asks for a vote with the same log as the real node, and as if the leader had handed over.
func (p *standIn) getsVote(term uint64) bool {
	end := p.rig.node.Position()
	q := raft.RequestVoteRequest{RPCHeader: p.header(), Term: term, LastLogTerm: end.Term, LastLogIndex: end.Index, LeadershipTransfer: true}
	var r raft.RequestVoteResponse
	p.trans.CloseStreams() // the node may have restarted
	return p.trans.RequestVote("n1", "n1", &q, &r) == nil && r.Granted
}

// membersEntry returns a change of members, after which these are the voters.
func membersEntry(ids ...string) raft.Log {
	var peers []Peer
	for _, id := range ids {
		peers = append(peers, Peer{id, id})
	}
	return raft.Log{Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(configurationOf(peers))}
}

func (v standInService) Outcomes(q *peerrpc.Request, r *peerrpc.Reply) error {
	return v.answer("Outcomes", q, r)
}
