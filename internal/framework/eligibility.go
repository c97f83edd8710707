package framework

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file decides whether a node could run a framework, which is part of its leader eligibility. A node must reach a
// Mesos master, be accepted by it, and use the same Mesos as the rest of the cluster. The last condition matters
// because a leader at another Mesos would find none of the cluster's tasks there, and launch them a second time.
//
// Each node probes its configured masters (eligibility_probe.go), and publishes the result as a note to the other
// nodes. It then counts their notes to see which Mesos the majority uses (eligibility_quorum.go).

const (
	// lastMasterTimeout is how long to wait for the master of the latest subscription, which may be gone.
	lastMasterTimeout = time.Second
	// electionNoticeTimeout is how long the other nodes may need to report a newly elected Mesos master, once they are
	// asked. Until then, their disagreement is not held against a node.
	electionNoticeTimeout = 3 * time.Second
)

// errAllNodesRefused marks a refusal by Mesos that every node would get, so that a handover would not help.
var errAllNodesRefused = errors.New("all nodes subscribe in the same way")

// ErrMisconfigured is wrapped by the errors of Eligibility.CheckConfig.
var ErrMisconfigured = errors.New("with its configuration, this node may launch nothing")

// Peers is the part of the replicated log through which nodes compare their setups. *raftstore.Store implements it.
type Peers interface {
	// SetNote publishes this node's note on a topic. An empty note deletes it.
	SetNote(topic, note string)
	// Notes returns the latest note on a topic from each other voter, by ID.
	Notes(topic string) map[string]raftstore.Note
	// CheckMembers has all members check their eligibility, which refreshes their notes.
	CheckMembers(context.Context)
	LeaderID() string
}

var _ Peers = (*raftstore.Store)(nil)

// Eligibility tells whether this node could run a framework. Dispatcher nodes and backends both use it, for their
// health, for handovers, and before they subscribe. The exported fields must be set before Announce is called, after
// which it is safe for concurrent use.
type Eligibility struct {
	Peers Peers
	Topic string // the topic of the notes; it names the framework on all nodes
	// Master is this node's configured master, in the format of mesosutil.ParseMaster.
	Master string
	// ClientConfig returns the configuration with which this node would subscribe.
	ClientConfig func() (scheduler.Config, error)
	Framework    func() fsm.Framework // see Record.Framework
	Status       func() Status        // see Engine.Status
	// CheckConfig returns an error that wraps ErrMisconfigured if the replicated state asks for something that this
	// node's configuration rules out. Optional.
	CheckConfig func() error

	mu      sync.Mutex // guards the fields below; never held during a probe
	own     nodeSetup  // as last published
	history probeHistory
	// refusal is why Mesos has refused this node's subscription, for a reason that no probe could foresee, such as its
	// role. It outlasts the leadership, so that the next leader does not hand back to this node.
	refusal error
}

// Announce tells the other nodes how this one is set up. Call it before any other method.
func (e *Eligibility) Announce() {
	cfg, _ := e.ClientConfig() // Check reports the error
	e.publish(cfg, nil)
}

// Withdraw tells the other nodes that this one no longer runs the framework.
func (e *Eligibility) Withdraw() { e.Peers.SetNote(e.Topic, "") }

// publish records the result of a probe, which may be nil, and publishes this node's setup as its note.
func (e *Eligibility) publish(cfg scheduler.Config, found map[string]string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	master, _ := mesosutil.ParseMaster(e.Master) // no node starts with an invalid one
	e.history.record(found)
	e.own = nodeSetup{Leader: e.history.leader, Current: e.history.current}
	if e.history.mixed != nil {
		e.own = nodeSetup{Mixed: true}
	}
	e.own.Master, e.own.Principal = master.String(), cfg.Credentials.Principal()
	e.own.User, e.own.Roles = cfg.Framework.GetUser(), cfg.Framework.GetRoles()
	note, _ := json.Marshal(e.own) // cannot fail for strings and bools
	e.Peers.SetNote(e.Topic, string(note))
}

// clusterSetup returns this node's setup together with those in the other voters' latest notes.
func (e *Eligibility) clusterSetup() clusterSetup {
	notes := e.Peers.Notes(e.Topic)
	e.mu.Lock()
	cs := clusterSetup{own: e.own, others: make(map[string]nodeSetup), voters: len(notes) + 1}
	e.mu.Unlock()
	for id, note := range notes {
		var s nodeSetup
		if json.Unmarshal([]byte(note.Text), &s) == nil {
			s.down, s.Current = note.Down, s.Current && !note.Down
			cs.others[id] = s
		}
	}
	return cs
}

// Check returns nil if this node could subscribe, and would be allowed to. It changes nothing in Mesos.
func (e *Eligibility) Check(ctx context.Context) error {
	cfg, err := e.ClientConfig()
	if err != nil {
		return err
	}
	found, probeErr := e.probe(ctx, cfg)
	if err := e.checkConfig(); err != nil { // after the probe, whose result the other nodes need
		return err
	}
	// If no master responds and no leader is subscribed, the fault may lie with
	// Mesos and not with this node.
	if len(found) == 0 && e.Framework().State != fsm.FrameworkSubscribed {
		return fmt.Errorf("%w: %w", raftstore.ErrOutage, probeErr)
	}
	if err := errors.Join(probeErr, e.checkSameMesos(ctx, found)); err != nil {
		return err
	}
	return e.checkRefusal()
}

// checkConfig calls CheckConfig, if there is one.
func (e *Eligibility) checkConfig() error {
	if e.CheckConfig == nil {
		return nil
	}
	return e.CheckConfig()
}

// probe asks this node's masters for their leader, and publishes the result. It returns the result of scheduler.Probe.
func (e *Eligibility) probe(ctx context.Context, cfg scheduler.Config) (map[string]string, error) {
	// While there is a subscription, ask its master directly. The subscription is using the detector, and outlasts the
	// detector's failures.
	if cfg.Detector != nil && e.Status().Subscribed {
		cfg.Master, cfg.Detector = e.Framework().Master, nil
	}
	found, err := e.probeMesos(ctx, cfg)
	e.publish(cfg, found)
	if errors.Is(err, mesosutil.ErrUnauthorized) {
		return found, fmt.Errorf("%w; correct this node's Mesos principal or secret, and restart it", err)
	}
	// Forget a refusal when the master is down, because it may come back with other rules.
	if err != nil && ctx.Err() == nil {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.refusal = nil
	}
	return found, err
}

// checkSameMesos returns an error that wraps ErrOtherMesos if this node would not be allowed to subscribe at the master
// that its probe has found. If the probe has found none, the master that the node found last is checked.
func (e *Eligibility) checkSameMesos(ctx context.Context, found map[string]string) error {
	e.mu.Lock()
	history := e.history
	e.mu.Unlock()
	if err := history.mixedErr(); err != nil {
		return err
	}
	cs := e.clusterSetup()
	if len(found) == 0 {
		return e.checkCandidate(ctx, cs, cs.own.candidate())
	}
	for id, s := range cs.others {
		// Shortly after an election in Mesos, a node that still reports the former master is only late.
		if s.Current && s.Leader == history.former && time.Since(history.replacedAt) < electionNoticeTimeout {
			s.Leader = history.leader
			cs.others[id] = s
		}
	}
	return e.checkCandidate(ctx, cs, e.candidate(cmp.Or(leadersIn(found)...), slices.Collect(maps.Keys(found))...))
}

// candidate describes the leading master with this name, which this node has found by asking masters.
func (e *Eligibility) candidate(name string, masters ...string) candidate {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := candidate{name: name, followed: e.history.followed[name]}
	if m, _ := mesosutil.ParseMaster(e.Master); m.ZooKeeper {
		c.via = addresses(e.Master)
	}
	for _, master := range masters {
		c.via = append(c.via, addresses(master)...)
	}
	return c
}

// checkCandidate returns nil if this node may subscribe at c, and otherwise the reason. If the nodes' setups don't
// settle that, it first asks the master of the framework's latest subscription who leads its Mesos.
func (e *Eligibility) checkCandidate(ctx context.Context, cs clusterSetup, c candidate) error {
	lastURL := e.Framework().Master
	last := candidate{via: addresses(lastURL)}
	if lastURL != "" && !cs.majoritySupports(c) && !cs.majorityOpposes(c) && !cs.isSameMesos(c, last) {
		cfg, err := e.ClientConfig()
		if err != nil {
			return err
		}
		probeCtx, cancel := context.WithTimeout(ctx, lastMasterTimeout)
		defer cancel()
		found, _ := e.probeMesos(probeCtx, scheduler.Config{Master: lastURL, TLS: cfg.TLS, Dialer: cfg.Dialer}) // only the name matters
		if err := ctx.Err(); err != nil {
			return err
		}
		last.name = cmp.Or(leadersIn(found)...)
	}
	if cs.allows(c, last) {
		return nil
	}
	return cs.rejection(c, last)
}

// checkRefusal returns why Mesos would refuse this node's subscription although it accepts the node's credentials, or
// nil. A probe cannot show that, so checkRefusal goes by the node's own refusals, and by how its setup differs from
// that of a leader that Mesos has accepted.
func (e *Eligibility) checkRefusal() error {
	cs, status := e.clusterSetup(), e.Status()
	leaderID := e.Peers.LeaderID()
	leader, accepted := cs.others[leaderID]
	accepted = accepted && e.Framework().State == fsm.FrameworkSubscribed && leader.supports(cs.own.candidate())

	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case status.Subscribed, accepted && cs.own.subscribesLike(leader):
		e.refusal = nil
	case accepted && leader.Principal != cs.own.Principal:
		return fmt.Errorf("its Mesos principal is %q, but the framework's is %q, and Mesos allows no change; give it the principal of %s",
			cs.own.Principal, leader.Principal, leaderID)
	case IsSubscriptionRefused(status.Err) && 1+cs.count(cs.own.subscribesLike) == cs.voters:
		return fmt.Errorf("%w; %w", status.Err, errAllNodesRefused)
	case IsSubscriptionRefused(status.Err):
		e.refusal = fmt.Errorf("%w; correct this node's settings or those of Mesos, and restart the node", status.Err)
	}
	return e.refusal
}

// CheckTarget is a scheduler.Config.CheckTarget that keeps this node away from another Mesos. In case of doubt, it has all
// nodes probe again, and gives them electionNoticeTimeout to agree.
func (e *Eligibility) CheckTarget(ctx context.Context, target scheduler.Target) error {
	if err := e.checkConfig(); err != nil {
		return err
	}
	name, err := target.Leader()
	if err != nil {
		return err
	}
	cs, c := e.clusterSetup(), e.candidate(name, target.URL)
	if cs.majorityFound(c) || (!cs.majorityOpposes(c) && cs.isSameMesos(c, candidate{via: addresses(e.Framework().Master)})) {
		return nil // the usual case after a failover, which must not wait for other nodes
	}
	cfg, err := e.ClientConfig()
	if err != nil {
		return err
	}
	probeCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, _ = e.probe(probeCtx, cfg) // the subscription reports its own errors
	for began := time.Now(); !e.clusterSetup().majorityFound(c); {
		if err := e.refreshPeers(ctx); err != nil {
			return err
		}
		// The pause outlasts the cached result of refreshPeers, so that the next iteration asks again.
		err := e.checkCandidate(ctx, e.clusterSetup(), c)
		if err == nil || time.Since(began) > electionNoticeTimeout || !retry.Sleep(ctx, 2*probeCacheTTL) {
			return err
		}
	}
	return nil
}

// Watch calls handOver every second while Mesos refuses this node, or the cluster uses another Mesos. The latter can
// begin after the node has subscribed. Call Watch while the node leads. It returns when ctx is done.
func (e *Eligibility) Watch(ctx context.Context, handOver func(ctx context.Context, reason error)) {
	for retry.Tick(ctx, time.Second) {
		if err := e.Status().Err; IsSubscriptionRefused(err) || errors.Is(err, ErrOtherMesos) {
			handOver(ctx, err)
		} else if err := e.checkConfig(); err != nil {
			handOver(ctx, err)
		} else if cs := e.clusterSetup(); cs.own.Current && cs.majorityOpposes(cs.own.candidate()) {
			handOver(ctx, ErrOtherMesos)
		}
	}
}
