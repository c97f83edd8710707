package framework

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// lastMasterTimeout is how long to wait for the master of the latest subscription, which may be gone.
const lastMasterTimeout = time.Second

// errRefusesAll marks a refusal against which another leader would not help.
var errRefusesAll = errors.New("all nodes subscribe in the same way")

// Peers is the part of the replicated log through which nodes compare their setups.
type Peers interface {
	SetNote(topic, note string)
	Notes(topic string) map[string]string
	CheckMembers(context.Context)
	LeaderID() string
}

var _ Peers = (*raftstore.Store)(nil)

// Fitness tells whether this node could run a framework. Dispatcher nodes and backends both use it, for their health,
// for handovers, and before they subscribe.
type Fitness struct {
	Peers Peers
	Topic string // names the framework on all nodes
	// Master is the configured one, in the format of mesosutil.ParseMaster.
	Master string
	// Client returns the configuration with which this node would subscribe.
	Client    func() (scheduler.Config, error)
	Framework func() fsm.Framework
	Status    func() Status

	asking   longlock.Mutex // so that all of a node's applications share one round of questions
	deniedAt time.Time
	denied   error

	mu  sync.Mutex
	own setup
	// refusal is Mesos' answer to a subscription that no probe could foresee, as for a role. It outlasts the leadership, so
	// that the next leader does not hand back.
	refusal error
}

// Announce tells the other nodes how this one is set up. Call it before anything else.
func (f *Fitness) Announce() {
	cfg, _ := f.Client() // Check reports the error
	f.publish(cfg, "")
}

// Withdraw tells them that it no longer runs the framework.
func (f *Fitness) Withdraw() { f.Peers.SetNote(f.Topic, "") }

func (f *Fitness) publish(cfg scheduler.Config, leader string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	master, _ := mesosutil.ParseMaster(f.Master) // no node starts with an invalid one
	f.own = f.own.found(leader)
	f.own.Master, f.own.Principal = master.String(), cfg.Credentials.Principal()
	f.own.User, f.own.Roles = cfg.Framework.GetUser(), cfg.Framework.GetRoles()
	note, _ := json.Marshal(f.own) // it has only strings
	f.Peers.SetNote(f.Topic, string(note))
}

func (f *Fitness) setups() setups {
	notes := f.Peers.Notes(f.Topic)
	f.mu.Lock()
	v := setups{own: f.own, others: make(map[string]setup), voters: len(notes) + 1}
	f.mu.Unlock()
	for id, note := range notes {
		var s setup
		if json.Unmarshal([]byte(note), &s) == nil {
			v.others[id] = s
		}
	}
	return v
}

// Check returns nil if this node could subscribe, and would be allowed to. It changes nothing in Mesos.
func (f *Fitness) Check(ctx context.Context) error {
	failure := f.probe(ctx)
	if err := errors.Join(failure, f.compare(ctx)); err != nil {
		return err
	}
	return f.refused()
}

// probe asks this node's Mesos, and tells the other nodes which master it has found.
func (f *Fitness) probe(ctx context.Context) error {
	cfg, err := f.Client()
	if err != nil {
		return err
	}
	if cfg.Detector != nil && f.Status().Subscribed { // the subscription uses the detector, and outlasts its failures
		cfg.Master, cfg.Detector = f.Framework().Master, nil
	}
	leader, err := scheduler.Probe(ctx, cfg)
	f.publish(cfg, leader)
	if errors.Is(err, mesosutil.ErrUnauthorized) {
		return fmt.Errorf("%w; correct this node's Mesos principal or secret, and restart it", err)
	}
	if err != nil && ctx.Err() == nil { // the master may come back with other rules
		f.mu.Lock()
		defer f.mu.Unlock()
		f.refusal = nil
	}
	return err
}

// compare returns ErrOtherMesos or nil. It asks the master of the latest subscription if the nodes leave a doubt.
func (f *Fitness) compare(ctx context.Context) error {
	v, last := f.setups(), setup{Master: f.Framework().Master}
	if v.backed() || v.outvoted() || last.Master == "" || v.own.sameMesos(last) {
		return v.verdict(last)
	}
	cfg, err := f.Client()
	if err != nil {
		return v.verdict(last)
	}
	limited, cancel := context.WithTimeout(ctx, lastMasterTimeout)
	defer cancel()
	leader, _ := scheduler.Probe(limited, scheduler.Config{Master: last.Master, TLS: cfg.TLS, Dialer: cfg.Dialer}) // only its name matters
	if err := v.verdict(last.found(leader)); err != nil {
		return err
	}
	return ctx.Err()
}

// refused returns why Mesos would refuse this node's subscription, although it accepts its credentials.
func (f *Fitness) refused() error {
	v, status := f.setups(), f.Status()
	id := f.Peers.LeaderID()
	leader, accepted := v.others[id]
	accepted = accepted && f.Framework().State == fsm.FrameworkSubscribed && v.own.sameMesos(leader)

	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case status.Subscribed, accepted && v.own.subscribesLike(leader):
		f.refusal = nil
	case accepted && leader.Principal != v.own.Principal:
		return fmt.Errorf("its Mesos principal is %q, but the framework's is %q, and Mesos allows no change; give it the principal of %s",
			v.own.Principal, leader.Principal, id)
	case Refused(status.Err) && 1+v.count(v.own.subscribesLike) == v.voters:
		return fmt.Errorf("%w; %w", status.Err, errRefusesAll)
	case Refused(status.Err):
		f.refusal = fmt.Errorf("%w; correct this node's settings or those of Mesos, and restart the node", status.Err)
	}
	return f.refusal
}

// Gate returns a scheduler.Config.Gate that keeps this node away from another Mesos, and then calls next.
func (f *Fitness) Gate(next func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := f.admit(ctx); err != nil {
			return err
		}
		return next(ctx)
	}
}

func (f *Fitness) admit(ctx context.Context) error {
	f.asking.Lock()
	defer f.asking.Unlock()
	if f.undisputed() { // an ordinary failover waits for nobody
		return nil
	}
	if f.denied != nil && time.Since(f.deniedAt) < subscribeLimit/2 {
		return f.denied
	}
	limited, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	failure := f.probe(limited)
	if !f.undisputed() {
		f.Peers.CheckMembers(ctx)
	}
	err := f.compare(ctx)
	if errors.Is(err, ErrOtherMesos) {
		f.denied, f.deniedAt = errors.Join(failure, err), time.Now()
		return f.denied
	}
	return err
}

func (f *Fitness) undisputed() bool {
	v := f.setups()
	return v.backed() || (!v.outvoted() && v.own.sameMesos(setup{Master: f.Framework().Master}))
}

// Watch calls handOver every second while Mesos refuses this node, or the cluster uses another Mesos. That can begin
// after it has subscribed. Call it while the node leads.
func (f *Fitness) Watch(ctx context.Context, handOver func(ctx context.Context, why error)) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if err := f.Status().Err; Refused(err) || errors.Is(err, ErrOtherMesos) {
			handOver(ctx, err)
		} else if f.setups().outvoted() {
			handOver(ctx, ErrOtherMesos)
		}
	}
}
