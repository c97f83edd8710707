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
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworklist"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

const (
	// lastMasterTimeout is how long to wait for the master of the latest subscription, which may be gone.
	lastMasterTimeout = time.Second
	// noticeWithin is how long the other nodes may need to report a newly elected master, once they are asked.
	noticeWithin = 3 * time.Second
)

// errRefusesAll marks a refusal against which another leader would not help.
var errRefusesAll = errors.New("all nodes subscribe in the same way")

// Peers is the part of the replicated log through which nodes compare their setups.
type Peers interface {
	SetNote(topic, note string)
	Notes(topic string) map[string]raftstore.Note
	CheckMembers(context.Context)
	LeaderID() string
}

var _ Peers = (*raftstore.Store)(nil)

// Eligibility tells whether this node could run a framework. Dispatcher nodes and backends both use it, for their health,
// for handovers, and before they subscribe.
type Eligibility struct {
	Peers Peers
	Topic string // names the framework on all nodes
	// Master is the configured one, in the format of mesosutil.ParseMaster.
	Master string
	// ClientConfig returns the configuration with which this node would subscribe.
	ClientConfig func() (scheduler.Config, error)
	Framework    func() fsm.Framework
	Status       func() Status

	mu   sync.Mutex
	own  setup
	seen sightings
	// refusal is Mesos' answer to a subscription that no probe could foresee, as for a role. It outlasts the leadership, so
	// that the next leader does not hand back.
	refusal error
}

// Announce tells the other nodes how this one is set up. Call it before anything else.
func (f *Eligibility) Announce() {
	cfg, _ := f.ClientConfig() // Check reports the error
	f.publish(cfg, nil)
}

// Withdraw tells them that it no longer runs the framework.
func (f *Eligibility) Withdraw() { f.Peers.SetNote(f.Topic, "") }

func (f *Eligibility) publish(cfg scheduler.Config, found map[string]string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	master, _ := mesosutil.ParseMaster(f.Master) // no node starts with an invalid one
	f.seen.note(found)
	f.own = setup{Leader: f.seen.leader, Current: f.seen.current}
	if f.seen.mixed != nil {
		f.own = setup{Mixed: true}
	}
	f.own.Master, f.own.Principal = master.String(), cfg.Credentials.Principal()
	f.own.User, f.own.Roles = cfg.Framework.GetUser(), cfg.Framework.GetRoles()
	note, _ := json.Marshal(f.own) // it has only strings
	f.Peers.SetNote(f.Topic, string(note))
}

func (f *Eligibility) setups() setups {
	notes := f.Peers.Notes(f.Topic)
	f.mu.Lock()
	v := setups{own: f.own, others: make(map[string]setup), voters: len(notes) + 1}
	f.mu.Unlock()
	for id, note := range notes {
		var s setup
		if json.Unmarshal([]byte(note.Text), &s) == nil {
			s.down, s.Current = note.Down, s.Current && !note.Down
			v.others[id] = s
		}
	}
	return v
}

// Check returns nil if this node could subscribe, and would be allowed to. It changes nothing in Mesos.
func (f *Eligibility) Check(ctx context.Context) error {
	cfg, err := f.ClientConfig()
	if err != nil {
		return err
	}
	found, failure := f.probe(ctx, cfg)
	if len(found) == 0 && f.Framework().State != fsm.FrameworkSubscribed { // so not even a leader of an earlier release gets through
		return fmt.Errorf("%w: %w", raftstore.ErrOutage, failure)
	}
	if err := errors.Join(failure, f.compare(ctx, found)); err != nil {
		return err
	}
	return f.refused()
}

// probe asks this node's Mesos, and tells the other nodes which master it has found.
func (f *Eligibility) probe(ctx context.Context, cfg scheduler.Config) (map[string]string, error) {
	if cfg.Detector != nil && f.Status().Subscribed { // the subscription uses the detector, and outlasts its failures
		cfg.Master, cfg.Detector = f.Framework().Master, nil
	}
	found, err := f.askMesos(ctx, cfg)
	f.publish(cfg, found)
	if errors.Is(err, mesosutil.ErrUnauthorized) {
		return found, fmt.Errorf("%w; correct this node's Mesos principal or secret, and restart it", err)
	}
	if err != nil && ctx.Err() == nil { // the master may come back with other rules
		f.mu.Lock()
		defer f.mu.Unlock()
		f.refusal = nil
	}
	return found, err
}

// compare returns an ErrOtherMesos if this node would not be allowed to subscribe at what its probe has found.
func (f *Eligibility) compare(ctx context.Context, found map[string]string) error {
	f.mu.Lock()
	seen := f.seen
	f.mu.Unlock()
	if err := seen.mixture(); err != nil {
		return err
	}
	v := f.setups()
	if len(found) == 0 {
		return f.judge(ctx, v, v.own.candidate())
	}
	for id, s := range v.others {
		if s.Current && s.Leader == seen.former && time.Since(seen.replacedAt) < noticeWithin { // no alarm for an election
			s.Leader = seen.leader
			v.others[id] = s
		}
	}
	return f.judge(ctx, v, f.candidate(cmp.Or(leadersIn(found)...), slices.Collect(maps.Keys(found))...))
}

// candidate describes the leading master that this node has found through these masters.
func (f *Eligibility) candidate(name string, masters ...string) candidate {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := candidate{name: name, followed: f.seen.followed[name]}
	if m, _ := mesosutil.ParseMaster(f.Master); m.ZooKeeper {
		c.via = addresses(f.Master)
	}
	for _, master := range masters {
		c.via = append(c.via, addresses(master)...)
	}
	return c
}

// judge returns nil if this node may subscribe at c. It asks the master of the latest subscription if the nodes leave a doubt.
func (f *Eligibility) judge(ctx context.Context, v setups, c candidate) error {
	url := f.Framework().Master
	last := candidate{via: addresses(url)}
	if url != "" && !v.backed(c) && !v.outvoted(c) && !v.stays(c, last) {
		cfg, err := f.ClientConfig()
		if err != nil {
			return err
		}
		limited, cancel := context.WithTimeout(ctx, lastMasterTimeout)
		defer cancel()
		found, _ := f.askMesos(limited, scheduler.Config{Master: url, TLS: cfg.TLS, Dialer: cfg.Dialer}) // only its name matters
		if err := ctx.Err(); err != nil {
			return err
		}
		last.name = cmp.Or(leadersIn(found)...)
	}
	if v.allows(c, last) {
		return nil
	}
	return v.objection(c, last)
}

// refused returns why Mesos would refuse this node's subscription, although it accepts its credentials.
func (f *Eligibility) refused() error {
	v, status := f.setups(), f.Status()
	id := f.Peers.LeaderID()
	leader, accepted := v.others[id]
	accepted = accepted && f.Framework().State == fsm.FrameworkSubscribed && leader.backs(v.own.candidate())

	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case status.Subscribed, accepted && v.own.subscribesLike(leader):
		f.refusal = nil
	case accepted && leader.Principal != v.own.Principal:
		return fmt.Errorf("its Mesos principal is %q, but the framework's is %q, and Mesos allows no change; give it the principal of %s",
			v.own.Principal, leader.Principal, id)
	case IsSubscriptionRefused(status.Err) && 1+v.count(v.own.subscribesLike) == v.voters:
		return fmt.Errorf("%w; %w", status.Err, errRefusesAll)
	case IsSubscriptionRefused(status.Err):
		f.refusal = fmt.Errorf("%w; correct this node's settings or those of Mesos, and restart the node", status.Err)
	}
	return f.refusal
}

// Gate returns a scheduler.Config.Gate that keeps this node away from another Mesos, and then calls next.
func (f *Eligibility) Gate(next func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := f.admit(ctx); err != nil {
			return err
		}
		return next(ctx)
	}
}

// admit judges the master at which the client is about to subscribe.
func (f *Eligibility) admit(ctx context.Context) error {
	target, found := frameworklist.TargetOf(ctx)
	if !found {
		return nil
	}
	name, err := target.Leader()
	if err != nil {
		return err
	}
	v, c := f.setups(), f.candidate(name, target.URL)
	if v.confirmed(c) || (!v.outvoted(c) && v.stays(c, candidate{via: addresses(f.Framework().Master)})) {
		return nil // a new leader normally waits for nobody
	}
	cfg, err := f.ClientConfig()
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, _ = f.probe(limited, cfg) // the subscription reports its own errors
	for began := time.Now(); !f.setups().confirmed(c); {
		if err := f.askPeers(ctx); err != nil {
			return err
		}
		if err := f.judge(ctx, f.setups(), c); err == nil || time.Since(began) > noticeWithin || !retry.Sleep(ctx, 2*answerKept) {
			return err
		}
	}
	return nil
}

// Watch calls handOver every second while Mesos refuses this node, or the cluster uses another Mesos. That can begin
// after it has subscribed. Call it while the node leads.
func (f *Eligibility) Watch(ctx context.Context, handOver func(ctx context.Context, why error)) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if err := f.Status().Err; IsSubscriptionRefused(err) || errors.Is(err, ErrOtherMesos) {
			handOver(ctx, err)
		} else if v := f.setups(); v.own.Current && v.outvoted(v.own.candidate()) {
			handOver(ctx, ErrOtherMesos)
		}
	}
}
