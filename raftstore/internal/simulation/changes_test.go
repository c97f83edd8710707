package simulation

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// afterOverlappingFaults is what docs/promises.md allows.
const afterOverlappingFaults = 15 * time.Second

// changeKind gives one node, the subject, another role or address.
type changeKind struct {
	name     string
	from, to sim.Role
	ofLeader bool
	moves    bool
}

var changeKinds = []changeKind{
	{name: "add-non-voter", from: sim.Removed, to: sim.NonVoter},
	{name: "add-voter", from: sim.Removed, to: sim.Voter},
	{name: "promote", from: sim.NonVoter, to: sim.Voter},
	{name: "demote-follower", from: sim.Voter, to: sim.NonVoter},
	{name: "demote-leader", from: sim.Voter, to: sim.NonVoter, ofLeader: true},
	{name: "remove-non-voter", from: sim.NonVoter, to: sim.Removed},
	{name: "remove-follower", from: sim.Voter, to: sim.Removed},
	{name: "remove-leader", from: sim.Voter, to: sim.Removed, ofLeader: true},
	{name: "move", from: sim.Voter, to: sim.Voter, moves: true},
}

// interruption says how a change is interrupted. Its sets of nodes have one bit for each: the lowest for the leader that
// writes the entry, the next for the subject, and the others for the bystanders.
type interruption struct {
	step     int  // which of the change's entries a leader is writing, from 1
	informed uint // the followers that the leader still reaches
	answered bool // their answers reach it too, so it may go on
	victims  uint
	how      sim.StopMode
}

const (
	theLeader = 1 << iota
	theSubject
	aBystander
)

func (i interruption) String() string {
	return fmt.Sprintf("step=%d,informed=%b,answered=%v,victims=%b", i.step, i.informed, i.answered, i.victims)
}

// interruptions lets the leader crash after any set of followers has got each entry. Other nodes crash, with the leader or
// without it, after the entry has reached only the subject, or everyone.
func interruptions(steps, nodes int) (all []interruption) {
	everyone := uint(1)<<nodes - 1
	for step := 1; step <= steps; step++ {
		for informed := uint(0); informed < everyone; informed += theSubject {
			choices := []uint{theLeader}
			if informed == theSubject || informed == everyone&^theLeader {
				choices = append(choices, theSubject, aBystander, theLeader|theSubject, theLeader|aBystander)
			}
			for _, victims := range choices {
				if victims > everyone {
					continue
				}
				how := []sim.StopMode{sim.Kill, sim.PowerLoss}[len(all)%2]
				all = append(all, interruption{step, informed, false, victims, how})
				if informed != 0 && victims == theLeader {
					all = append(all, interruption{step, informed, true, victims, how})
				}
			}
		}
	}
	return all
}

func TestAChangeOfMembersCanBeFinishedAfterACrashAtAnyStep(t *testing.T) {
	for _, voters := range testutil.Sample([]int{4}, []int{2, 3, 4, 5}) {
		every := 1
		if voters > 3 && os.Getenv("ALL_CHANGES") == "" { // the number of cases doubles with each voter
			every = testutil.Sample(200, 7)
		}
		interruptChanges(t, voters, every)
	}
}

// interruptChanges tries one in every few interruptions of each kind of change, and always those after which only its subject knows of it.
func interruptChanges(t *testing.T, voters, every int) {
	for _, kind := range changeKinds {
		if kind.moves && voters == 2 { // the runbook needs a majority without the node that moves
			continue
		}
		t.Run(fmt.Sprintf("%s/voters=%d", kind.name, voters), func(t *testing.T) {
			steps, nodes := runChange(t, kind, voters, interruption{})
			for n, at := range interruptions(steps, nodes) {
				onlySubjectKnows := at == interruption{steps, theSubject, false, theLeader, at.how}
				if !onlySubjectKnows && n%every != every/2 {
					continue
				}
				t.Run(at.String(), func(t *testing.T) {
					t.Parallel()
					runChange(t, kind, voters, at)
				})
			}
		})
	}
}

// change is one run of a change of members, on a cluster without clients.
type change struct {
	*sim.World
	changeKind
	at      interruption
	subject *sim.Host

	begun   atomic.Bool
	steps   atomic.Int32
	reached chan []*sim.Host // gets the nodes in the order of an interruption's bits
}

// runChange returns how many entries the leaders have written until the first attempt ended, and how many nodes took part.
func runChange(t *testing.T, kind changeKind, voters int, at interruption) (steps, nodes int) {
	c := &change{changeKind: kind, at: at}
	setup := sim.DefaultHardware
	setup.Nodes = voters
	sim.Run(t, 1, setup, c.program, func(w *sim.World) {
		c.prepare()
		nodes = len(w.Hosts())
		c.begun.Store(true)
		var operator sync.WaitGroup
		defer operator.Wait()
		operator.Go(func() {
			err := w.AssignRole(w.LeadingHost(), c.subject, c.to)
			if steps = int(c.steps.Load()); steps < at.step || (at.step == 0 && err != nil) {
				w.Failf("the change has ended after %d steps: %v", steps, err)
				close(c.reached)
			}
		})
		if at.step > 0 {
			c.interrupt(&operator)
		}
		operator.Wait()
		w.AwaitHealthy()
		w.CheckServing(sim.ServeTimeout, w.Hosts()...)
	})
	return steps, nodes
}

func (c *change) program(w *sim.World) sim.Program {
	c.World, c.reached = w, make(chan []*sim.Host, 1)
	p := withDefaults(w).(*program)
	p.tune = func(cfg *raftstore.Config) {
		id, disk := cfg.NodeID, cfg.Hooks.Disk
		cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
			if op.Kind == "append" && c.begun.Load() {
				c.beforeAppend(id)
			}
			return disk(op, write)
		}
	}
	return idle{p}
}

// prepare chooses the subject, and gives it the role that it has before the change.
func (c *change) prepare() {
	c.AwaitHealthy()
	switch {
	case c.from != sim.Voter:
		c.subject = c.AddHost()
	case c.ofLeader:
		c.subject = c.LeadingHost()
	default:
		c.subject = c.Follower()
	}
	if c.from == sim.NonVoter {
		if err := c.AssignRole(c.LeadingHost(), c.subject, sim.NonVoter); err != nil {
			c.Failf("%s cannot join: %v", c.subject, err)
		}
		c.AwaitHealthy()
	}
	if c.moves {
		restart := c.Stop(sim.Shutdown, c.subject)
		c.subject.Addr = c.subject.ID + ":7001"
		restart()
	}
	c.Sleep(time.Second)
}

// beforeAppend counts the leaders' entries, and cuts the links before the chosen one can leave.
func (c *change) beforeAppend(id string) {
	hosts := c.Hosts()
	h := hosts[slices.IndexFunc(hosts, func(h *sim.Host) bool { return h.ID == id })]
	if p := h.Process(); p == nil || p.Store.LeaderID() != id || int(c.steps.Add(1)) != c.at.step {
		return
	}
	nodes := slices.Compact(append([]*sim.Host{h, c.subject}, c.Others(h, c.subject)...))
	c.Logf("%s writes entry %d of the change; the order of the bits is %v", h, c.at.step, nodes)
	c.cutLinks(nodes, 1)
	c.reached <- nodes
}

func (c *change) cutLinks(nodes []*sim.Host, cuts int) {
	cut := func(l *simnet.Link) { l.Cuts += cuts }
	for i, h := range nodes[1:] {
		if c.at.informed&(theSubject<<i) == 0 {
			c.Net.UpdateLink(nodes[0].ID, h.ID, cut)
		}
		if !c.at.answered {
			c.Net.UpdateLink(h.ID, nodes[0].ID, cut)
		}
	}
}

// interrupt crashes the victims. The others must finish the change without them, if they are enough for that.
func (c *change) interrupt(operator *sync.WaitGroup) {
	nodes, ok := <-c.reached
	if !ok {
		return
	}
	c.Sleep(20 * time.Millisecond) // for the entry to be stored
	var victims []*sim.Host
	for i, h := range nodes {
		if c.at.victims&(1<<i) != 0 {
			victims = append(victims, h)
		}
	}
	c.Logf("%v crash", victims)
	restart := c.Stop(c.at.how, victims...)
	heal := sync.OnceFunc(func() { c.cutLinks(nodes, -1) })
	if c.at.victims&theLeader == 0 { // a dead leader's kernel would send the entry again
		heal()
	}
	revive := sync.OnceFunc(func() {
		c.Logf("%v restart", victims)
		heal()
		restart()
	})
	defer revive()

	healthy := c.Others(append(victims, c.subject)...)
	subjectIsUp := !slices.Contains(victims, c.subject)
	haveMajority := func(role sim.Role) bool {
		up, all := len(healthy), len(nodes)-1
		if role == sim.Voter {
			all++
			if subjectIsUp && !c.moves {
				up++
			}
		}
		return up > all/2
	}
	if !haveMajority(c.from) || !haveMajority(c.to) {
		revive()
		healthy = c.Others(c.subject)
	}
	c.CheckServing(afterOverlappingFaults, healthy...)
	if !subjectIsUp && c.to != sim.Removed { // Join calls the node
		revive()
	}
	operator.Wait()
	c.WaitFor(afterOverlappingFaults, "the change to be finished", func() error {
		if err := c.AssignRole(healthy[0], c.subject, c.to); c.to != sim.Removed || !errors.Is(err, raftstore.ErrUnknownMember) {
			return err
		}
		return nil // the first attempt has removed it
	})
	c.CheckServing(sim.ServeTimeout, healthy...)
}
