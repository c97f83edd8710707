package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// dutyLog is a Log that can move leadership to a node that runs the same backends.
type dutyLog interface {
	AddDuty(raftstore.Duty) (resign func())
	HandOverDuties(context.Context) error
}

// reacher is a Mesos client that can tell whether a master responds, without subscribing.
type reacher interface{ Reach(context.Context) error }

var (
	_ dutyLog = (*raftstore.Store)(nil)
	_ reacher = (*scheduler.Client)(nil)
)

// duty hands leadership over if this node cannot do the work of a started backend.
type duty struct {
	app      *application
	handover framework.Handover
	fitness  *framework.Eligibility // may be nil

	mu         sync.Mutex
	closedTerm uint64 // the latest term in which this node had to lead with the backend closed
	closedWhy  error
}

// takeDuty tells the log that this node runs the application, until resign is called.
func (c *application) takeDuty() (resign func()) {
	log, ok := c.cfg.Log.(dutyLog)
	if !ok {
		return func() {}
	}
	name := "backend " + c.cfg.AppID
	d := &duty{app: c, fitness: c.newFitness(name)}
	declared := raftstore.Duty{
		Name: name, Able: d.reach, Done: d.done, Stuck: d.stuckClosed, Settings: c.sharedSettings(), Yielded: c.yielded, Reinstate: c.reinstate,
	}
	check := d.reach // it has to guess, which must not fail a health check
	if d.fitness != nil {
		check = d.fitness.Check
		declared.Able, declared.Fit = nil, check
	}
	d.handover = framework.Handover{
		Check: check, Transfer: log.HandOverDuties, StatusSince: func() time.Time { return c.engine.Status().Since },
		NoSuccessorMessage: "this node cannot reach mesos, but remains the leader because no other can take over", Logger: c.cfg.Logger,
	}
	c.duty.Store(d)
	release := log.AddDuty(declared)
	return func() {
		release()
		if d.fitness != nil {
			d.fitness.Withdraw()
		}
	}
}

// unreachable is the engine's Config.Unreachable. A program that calls Lead instead of Start decides itself who leads.
func (c *application) unreachable(ctx context.Context, why error) {
	if d := c.duty.Load(); d != nil {
		c.work.Go(func() { d.handover.Try(ctx, why) })
	}
}

func (d *duty) done() bool {
	a, found := d.app.app()
	return !found || a.Over()
}

// reach returns nil if Mesos is known to respond to this node. A client knows best how to find the master, but a
// program's own NewMesos is only called to subscribe.
func (d *duty) reach(ctx context.Context) (err error) {
	c := d.app
	a, found := c.app()
	if !found {
		return ErrNotStarted
	}
	c.mu.Lock()
	client := c.client
	c.mu.Unlock()
	if client == nil && !c.customMesos {
		f := c.settings.Framework
		f.ID = a.Framework.ID
		if client, err = c.cfg.NewMesos(f, c.cfg.Log.VerifyLeader); err != nil {
			return err
		}
	}
	if r, ok := client.(reacher); ok {
		return r.Reach(ctx)
	}
	master := cmp.Or(c.cfg.Master, a.Framework.Master)
	if master == "" {
		return errors.New("cannot check whether Mesos is reachable; set Config.Master")
	}
	return scheduler.Reach(ctx, scheduler.Config{Master: master, Dialer: c.cfg.Dialer})
}

func (d *duty) stuckClosed(why error) {
	_, term, _ := d.app.cfg.Log.Leader()
	d.mu.Lock()
	defer d.mu.Unlock()
	if term != d.closedTerm {
		d.app.cfg.Logger.Warn("the backend is closed, but this node remains the leader because no other can take over; requests have to wait", "error", why)
	}
	d.closedTerm, d.closedWhy = term, why
}

// problem explains why this node leads although it cannot do the work, or returns nil. d may be nil.
func (d *duty) problem() error {
	if d == nil || d.done() {
		return nil
	}
	if why := d.handover.BlockedReason(); why != nil {
		if err := d.app.engine.Status().Err; framework.IsSubscriptionRefused(err) || errors.Is(err, framework.ErrOtherMesos) {
			return fmt.Errorf("%w; %w", err, why)
		}
		return fmt.Errorf("the leader cannot reach Mesos: %w", why)
	}
	_, term, _ := d.app.cfg.Log.Leader()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closedWhy != nil && term == d.closedTerm {
		return fmt.Errorf("the leader's backend is closed: %w", d.closedWhy)
	}
	return nil
}

// newFitness returns nil for a program with its own NewMesos, which alone knows the master and the credentials.
func (c *application) newFitness(topic string) *framework.Eligibility {
	peers, ok := c.cfg.Log.(framework.Peers)
	if !ok || c.customMesos {
		return nil
	}
	state := func() (fw fsm.Framework) {
		if a, found := c.app(); found {
			fw = a.Framework
		}
		return fw
	}
	f := &framework.Eligibility{
		Peers: peers, Topic: topic, Master: c.cfg.Master, Framework: state, Status: c.engine.Status,
		ClientConfig: sync.OnceValues(func() (scheduler.Config, error) {
			return c.cfg.driverConfig(c.settings.Framework, c.cfg.Log.VerifyLeader)
		}),
	}
	f.Announce()
	return f
}

// gate returns the gate for each of the application's subscriptions.
func (c *application) gate(next func(context.Context) error) func(context.Context) error {
	if d := c.duty.Load(); d != nil && d.fitness != nil {
		return d.fitness.Gate(next)
	}
	return next
}

func (c *application) watchFitness(ctx context.Context) {
	if d := c.duty.Load(); d != nil && d.fitness != nil {
		d.fitness.Watch(ctx, c.unreachable)
	}
}

// sharedSettings returns the settings that should be equal on all nodes.
func (c *application) sharedSettings() map[string]string {
	all := map[string]string{"Context.User": c.cfg.Context.User}
	for name, value := range c.cfg.Context.Conf {
		// These describe the node itself, or have a check of their own.
		own := strings.Contains(name, ".driver.") || name == sparkconf.Master.Name ||
			name == sparkconf.PrincipalFile.Name || strings.HasPrefix(name, sparkconf.MesosSecret.Name)
		if !own {
			all[name] = value
		}
	}
	all[sparkconf.Principal.Name] = c.cfg.Credentials.Principal()
	return all
}

// ErrOtherOwner is in Status.Problem while the cluster stays away from its framework, because a copy of the cluster owns
// it. That can happen after a restore or a recovery. raftstore.Store.Reinstate takes the framework back.
var ErrOtherOwner = framework.ErrOtherOwner

// yielded is a raftstore.Duty's Yielded.
func (c *application) yielded() error {
	if a, found := c.app(); found && !a.Stopped {
		return c.engine.OwnershipErr()
	}
	return nil
}

// reinstate is a raftstore.Duty's Reinstate.
func (c *application) reinstate(ctx context.Context) error {
	if err := c.needs(commandset.OwnersSince); err != nil {
		return fmt.Errorf("%w; until then, stop the other cluster and restart this one", err)
	}
	_, err := c.request(ctx, fsm.NumberSetRetired, &fsmpb.SetRetired{})
	return err
}
