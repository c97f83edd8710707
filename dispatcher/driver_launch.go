package dispatcher

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/secret"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

const (
	// launchesPerEntry limits the launches in one log entry, and specBytesPerEntry the size of their submissions,
	// because statuses and kills wait while their tasks are built. One agent's launches are never split, so they may
	// exceed both.
	launchesPerEntry  = 256
	specBytesPerEntry = 128 << 10
	// acceptFilter is how long Mesos withholds the resources that an ACCEPT left unused. This is Mesos' default.
	// A new submission revives offers anyway.
	acceptFilter = 5 * time.Second
	hostLimit    = 1 << 10 // bytes
)

var errNotOffered = errors.New("the offers lack what the driver needs")

// launchPart commits the next intents of the plan as one log entry, and launches them.
func (p *driverPolicy) launchPart(ctx context.Context) error {
	n := oneEntry(p.last.Accepts)
	part := p.stillOffered(p.last.Accepts[:n])
	p.last.Accepts = p.last.Accepts[n:]
	frameworkID, filter := p.leader.svc.state.Framework().ID, acceptFilter
	nodes := p.leader.svc.NodeURLs()
	if p.last.More { // ask for the unused resources again right away
		filter = 0
		p.session.Revive()
	}
	recordsRoom := len(part) > 0 && p.leader.svc.log.Status().MinVersion >= commandset.ExecutorAgentSince
	body := &fsmpb.LaunchDrivers{}
	accepts := make([]framework.Accept, len(part))
	for i, a := range part {
		accepts[i] = framework.Accept{OfferIDs: a.OfferIDs, AgentID: a.AgentID, Host: a.Host, RefuseFor: filter}
		room := mesossize.Budget{Limit: mesossize.MaxBatch}
		for k, d := range a.Drivers {
			task, intent, err := p.task(&a, d, frameworkID, nodes)
			if errors.Is(err, errNotOffered) { // it stays in the queue
				continue
			}
			if err != nil {
				if err := p.reject(ctx, d.ID, err.Error()); err != nil {
					return err
				}
				continue
			}
			if !room.Take(mesossize.Task(&task)) { // this driver and those behind it stay in the queue
				accepts[i].More, p.last.stale = true, true
				break
			}
			if recordsRoom {
				intent.ExecutorAgentId = a.ExecutorAgents[k]
			}
			accepts[i].Tasks = append(accepts[i].Tasks, task)
			body.Launches = append(body.Launches, intent)
		}
	}
	if len(body.Launches) == 0 {
		for _, a := range accepts {
			p.session.Decline(0, a.OfferIDs...)
		}
		return nil
	}
	began := time.Now()
	res, err := p.session.Writer().Write(ctx, fsm.NumberLaunchDrivers, body)
	if err != nil {
		return fmt.Errorf("commit launch intents: %w", err)
	}
	if len(res.Launches) != len(body.Launches) {
		return errors.Join(fmt.Errorf("commit %d launch intents: there are %d results", len(body.Launches), len(res.Launches)), fsm.ResultError(res))
	}
	p.leader.m.Launches.Add(float64(len(body.Launches)))
	p.leader.m.IntentSeconds.Observe(time.Since(began).Seconds())
	refused := make(map[string]bool)
	for i, l := range res.Launches {
		if fsm.Code(l.Code).Refused() {
			p.leader.logger.Info("launch was overtaken", "driver", body.Launches[i].DriverId, "outcome", l.Message)
			refused[body.Launches[i].TaskId] = true
			p.last.stale = true // an executor may have taken its room under a limit
			p.session.ResourcesFreed()
		}
	}
	for i := range accepts {
		accepts[i].Tasks = slices.DeleteFunc(accepts[i].Tasks, func(t mesos.TaskInfo) bool { return refused[t.TaskID.Value] })
	}
	return p.session.Launch(ctx, accepts)
}

// oneEntry returns how many of the leading accepts fit in one log entry.
func oneEntry(accepts []planner.Accept) int {
	launches, size := 0, 0
	for i, a := range accepts {
		for _, d := range a.Drivers {
			size += len(d.Spec)
		}
		launches += len(a.Drivers)
		if i > 0 && (launches > launchesPerEntry || size > specBytesPerEntry) {
			return i
		}
	}
	return len(accepts)
}

// stillOffered drops the accepts that use an offer rescinded since the plan was made. Their drivers are placed
// again.
func (p *driverPolicy) stillOffered(accepts []planner.Accept) []planner.Accept {
	if len(accepts) == 0 {
		return nil
	}
	held := make(map[string]bool, len(accepts))
	for _, a := range accepts {
		for _, id := range a.OfferIDs {
			held[id] = false
		}
	}
	offers := p.session.Offers()
	for i := range offers {
		if _, used := held[offers[i].ID.Value]; used {
			held[offers[i].ID.Value] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(accepts), func(a planner.Accept) bool {
		gone := slices.ContainsFunc(a.OfferIDs, func(id string) bool { return !held[id] })
		if gone {
			p.last.stale = true
			p.session.Revive()
		}
		return gone
	})
}

// task builds the task and the launch intent for a driver's next attempt, and takes its resources from a.
// A driver that may get executors from the nodes, which includes any shell command, is given a secret.
// The log stores only its hash.
func (p *driverPolicy) task(a *planner.Accept, d *fsm.Driver, frameworkID string, nodes []string) (mesos.TaskInfo, *fsmpb.Launch, error) {
	svc := p.leader.svc
	if len(d.Files) > 0 {
		if why := query.LostFile(svc.state.View(), d.User, d.Spec, d.Files); why != "" {
			return mesos.TaskInfo{}, nil, errors.New(why)
		}
	}
	desc, err := svc.Description(d)
	if err != nil {
		return mesos.TaskInfo{}, nil, err
	}
	if run := d.Run; run.Schedule != "" {
		desc.Environment = svc.variablesOf(run).addedTo(desc.Environment)
	}
	need, err := p.leader.needs.of(d)
	if err != nil {
		return mesos.TaskInfo{}, nil, err
	}
	rest, resources, fits := need.Carve(a.Resources, mesosutil.ReservedFirst)
	if !fits {
		return mesos.TaskInfo{}, nil, errNotOffered
	}
	a.Resources = rest
	id := fsm.TaskID(d.ID, d.NextAttempt)
	app := frameworkID + "-" + id
	if svc.state.Framework().Restored {
		// The attempt may have run after the backup, and Mesos refuses a framework that it has removed.
		app += "-" + rand.Text()[:8]
	}
	intent := &fsmpb.Launch{
		DriverId: d.ID, Attempt: d.NextAttempt, TaskId: id,
		AgentId: a.AgentID, AgentHost: fsm.Clip(a.Host, hostLimit), FrameworkId: app,
	}
	place := launch.Placement{
		TaskID: id, AgentID: a.AgentID, Hostname: a.Host, FrameworkID: intent.FrameworkId,
		Attempt: int(intent.Attempt), Resources: resources, Nodes: nodes,
	}
	if svc.cfg.Launch.UsesPlugin(desc) && mayBootstrap(d) {
		place.PluginHashes = svc.pluginHashes()
	}
	if desc.Command != "" || svc.cfg.Launch.UsesPlugin(desc) {
		p.secrets = p.secrets || svc.log.Status().MinVersion >= fsm.SecretsSince
		if p.secrets {
			place.Secret = secret.OfDriver(id)
			intent.SecretHash = secret.Hash(place.Secret)
		}
	}
	if len(d.Files) > 0 {
		place.FileServer, place.FileToken = svc.fileServer(d), secret.OfFetcher(id)
		place.FileBundles = svc.log.Status().MinVersion >= commandset.BundlesSince
		intent.FetchHash = secret.Hash(place.FileToken)
	}
	task, err := launch.Task(svc.cfg.Launch, desc, place)
	if err == nil { // last, so that it overrides a submitted label
		task.Labels.Labels = append(task.Labels.Labels, identityLabels(frameworkID, intent)...)
	}
	return task, intent, err
}
