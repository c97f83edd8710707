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
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Raft alone would keep a leader that cannot do a backend's work, for example because it cannot reach Mesos or has
// closed the backend. So Start registers a duty with the log, which tells the log whether this node is eligible to
// lead, and the leader hands over to an eligible node when it finds itself unable to subscribe. The duty also tells the
// log if the cluster has yielded its framework to a copy of itself.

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

// duty implements the raftstore.Duty of a started backend, and hands leadership over if this node cannot do the work.
// It is safe for concurrent use.
type duty struct {
	app         *application
	handover    framework.Handover
	eligibility *framework.Eligibility // may be nil; see newEligibility

	mu         sync.Mutex // guards the fields below
	closedTerm uint64     // the latest term in which this node had to lead with the backend closed
	closedErr  error      // why no other node could take over in closedTerm
}

// addDuty tells the log that this node runs the application, until resign is called. It does nothing if the log has no
// duties.
func (app *application) addDuty() (resign func()) {
	log, ok := app.cfg.Log.(dutyLog)
	if !ok {
		return func() {}
	}
	name := "backend " + app.cfg.AppID
	d := &duty{app: app, eligibility: app.newEligibility(name)}
	declared := raftstore.Duty{
		Name: name, Able: d.reach, Done: d.isDone, Stuck: d.onStuckClosed,
		Settings: app.sharedSettings(), Yielded: app.ownershipErr, Unconfirmed: app.ownershipDoubt, Reinstate: app.reinstate,
	}
	// Without an Eligibility, the node can only guess whether it could subscribe. The guess is declared as Able rather
	// than as Fit, so that it cannot fail a health check.
	check := d.reach
	if d.eligibility != nil {
		check = d.eligibility.Check
		declared.Able, declared.Fit = nil, check
	}
	d.handover = framework.Handover{
		Check: check, Transfer: log.HandOverDuties, StatusSince: func() time.Time { return app.engine.Status().Since },
		NoSuccessorMessage: "this node cannot reach mesos, but remains the leader because no other can take over", Logger: app.cfg.Logger,
	}
	app.duty.Store(d)
	release := log.AddDuty(declared)
	return func() {
		release()
		if d.eligibility != nil {
			d.eligibility.Withdraw()
		}
	}
}

// onUnreachable is the engine's Config.OnUnreachable. It attempts a handover on a new goroutine, because the engine
// must not block. A program that calls Lead instead of Start has no duty, and decides for itself who leads.
func (app *application) onUnreachable(ctx context.Context, reason error) {
	if d := app.duty.Load(); d != nil {
		app.work.Go(func() { d.handover.Try(ctx, reason) })
	}
}

// isDone reports whether no node needs to run the application, because it has ended or is not registered.
func (d *duty) isDone() bool {
	a, found := d.app.current()
	return !found || a.Over()
}

// reach returns nil if a Mesos master responds to this node. It prefers to ask a scheduler client, which knows best how
// to find the master. A program's own Config.NewMesos is only ever called to subscribe, so without an earlier client,
// reach tries the configured master or that of the latest subscription.
func (d *duty) reach(ctx context.Context) (err error) {
	app := d.app
	a, found := app.current()
	if !found {
		return ErrNotStarted
	}
	app.mu.Lock()
	client := app.client
	app.mu.Unlock()
	if client == nil && app.cfg.NewMesos == nil {
		fw := app.settings.Framework
		fw.ID = a.Framework.ID
		if client, err = app.newClient(fw, app.cfg.Log.VerifyLeader); err != nil {
			return err
		}
	}
	if r, ok := client.(reacher); ok {
		return r.Reach(ctx)
	}
	master := cmp.Or(app.cfg.Master, a.Framework.Master)
	if master == "" {
		return errors.New("cannot check whether Mesos is reachable; set Config.Master")
	}
	return scheduler.Reach(ctx, scheduler.Config{Master: master, Dialer: app.cfg.Dialer})
}

// onStuckClosed records that this node has closed the backend, but remains the leader for lack of a successor. It warns
// once per term.
func (d *duty) onStuckClosed(reason error) {
	_, term, _ := d.app.cfg.Log.Leader()
	d.mu.Lock()
	defer d.mu.Unlock()
	if term != d.closedTerm {
		d.app.cfg.Logger.Warn("the backend is closed, but this node remains the leader because no other can take over; requests have to wait",
			"error", reason)
	}
	d.closedTerm, d.closedErr = term, reason
}

// problem explains why this node leads although it cannot do the work, or returns nil. d may be nil.
func (d *duty) problem() error {
	if d == nil || d.isDone() {
		return nil
	}
	if reason := d.handover.BlockedReason(); reason != nil {
		if err := d.app.engine.Status().Err; framework.IsSubscriptionRefused(err) || errors.Is(err, framework.ErrOtherMesos) {
			return fmt.Errorf("%w; %w", err, reason)
		}
		return fmt.Errorf("the leader cannot reach Mesos: %w", reason)
	}
	_, term, _ := d.app.cfg.Log.Leader()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closedErr != nil && term == d.closedTerm {
		return fmt.Errorf("the leader's backend is closed: %w", d.closedErr)
	}
	return nil
}

// newEligibility returns the check of whether this node could subscribe, and announces the node's setup to its peers
// under topic. It returns nil if the log cannot exchange notes, or if the program has its own Config.NewMesos, which
// alone knows the master and the credentials.
func (app *application) newEligibility(topic string) *framework.Eligibility {
	peers, ok := app.cfg.Log.(framework.Peers)
	if !ok || app.cfg.NewMesos != nil {
		return nil
	}
	committedFramework := func() (fw fsm.Framework) {
		if a, found := app.current(); found {
			fw = a.Framework
		}
		return fw
	}
	eligibility := &framework.Eligibility{
		Peers: peers, Topic: topic, Master: app.cfg.Master, Framework: committedFramework, Status: app.engine.Status,
		ClientConfig: sync.OnceValues(func() (scheduler.Config, error) {
			return app.cfg.clientConfig(app.settings.Framework, app.cfg.Log.VerifyLeader)
		}),
	}
	eligibility.Announce()
	return eligibility
}

// targetCheck returns the scheduler.Config.CheckTarget that keeps this node from subscribing at another Mesos than the
// cluster's, or nil if the nodes cannot compare their masters.
func (app *application) targetCheck() func(context.Context, scheduler.Target) error {
	if d := app.duty.Load(); d != nil && d.eligibility != nil {
		return d.eligibility.CheckTarget
	}
	return nil
}

// watchEligibility attempts handovers while Mesos refuses this node or the cluster uses another Mesos. It runs until
// ctx ends, or returns at once if there is no Eligibility.
func (app *application) watchEligibility(ctx context.Context) {
	if d := app.duty.Load(); d != nil && d.eligibility != nil {
		d.eligibility.Watch(ctx, app.onUnreachable)
	}
}

// sharedSettings returns the settings that should be equal on all nodes, for the log to compare.
func (app *application) sharedSettings() map[string]string {
	shared := map[string]string{"Context.User": app.settings.user}
	for name, value := range app.settings.context.Conf {
		// Skip the properties that describe the node itself, and those that have a check of their own.
		exempt := strings.Contains(name, ".driver.") || name == sparkconf.Master.Name ||
			name == sparkconf.PrincipalFile.Name || strings.HasPrefix(name, sparkconf.MesosSecret.Name)
		if !exempt {
			shared[name] = value
		}
	}
	shared[sparkconf.Principal.Name] = app.cfg.Credentials.Principal()
	return shared
}

// ErrOtherOwner is in Status.Problem while the cluster stays away from its framework, because a copy of the cluster owns
// it. That can happen after a restore or a recovery. raftstore.Store.Reinstate takes the framework back.
var ErrOtherOwner = framework.ErrOtherOwner

// ownershipErr implements raftstore.Duty.Yielded. It returns an error while the cluster leaves the framework to a copy
// of itself, unless the application is stopped.
func (app *application) ownershipErr() error {
	if a, found := app.current(); found && !a.Stopped {
		return app.engine.OwnershipErr()
	}
	return nil
}

// ownershipDoubt implements raftstore.Duty.Unconfirmed.
func (app *application) ownershipDoubt() error {
	a, found := app.current()
	if !found {
		return nil
	}
	if doubt := framework.OwnershipDoubt(a.Framework); doubt != "" {
		return errors.New(doubt)
	}
	return nil
}

// reinstate implements raftstore.Duty.Reinstate. It commits that the cluster takes its framework back from a copy, or
// confirms that it is the owner.
func (app *application) reinstate(ctx context.Context) error {
	_, err := app.request(ctx, fsmpb.NumberSetRetired, &fsmpb.SetRetired{})
	return err
}
