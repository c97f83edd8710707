package dispatcher

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file carries out the accepts of a plan. The order matters: the leader builds the tasks, commits an intent for
// each, and only then sends ACCEPT. So Mesos never runs a task that the next leader does not find in the log.

const (
	// maxLaunchesPerEntry limits the launches in one log entry, and maxSpecBytesPerEntry the size of their submissions,
	// because statuses and kills wait while their tasks are built. One agent's launches are never split, so they may
	// exceed both.
	maxLaunchesPerEntry  = 256
	maxSpecBytesPerEntry = 128 << 10
	// acceptRefusal is how long Mesos withholds the resources that an ACCEPT left unused. This is Mesos' default.
	// A new submission revives offers anyway.
	acceptRefusal = 5 * time.Second
	// maxHostBytes limits the host name of an agent in a log entry.
	maxHostBytes = 1 << 10
)

// errNotOffered means that a driver does not fit what is left of its agent's offers. Unlike other errors of buildTask,
// it is not the driver's fault, and the driver stays in the queue.
var errNotOffered = errors.New("the offers lack what the driver needs")

// launchBatch takes the next accepts from the latest plan, commits their intents as one log entry, and launches those
// that the state machine has allowed. A driver whose task cannot be built is rejected. An error ends the session, and
// the next session reconciles any intents that were committed.
func (p *driverPolicy) launchBatch(ctx context.Context) error {
	n := batchLen(p.last.Accepts)
	batch := p.dropRescinded(p.last.Accepts[:n])
	p.last.Accepts = p.last.Accepts[n:]
	refuseFor := acceptRefusal
	nodes := p.leader.svc.NodeURLs()
	if p.last.More { // ask for the unused resources again right away
		refuseFor = 0
		p.session.Revive()
	}
	body := &fsmpb.LaunchDrivers{}
	v := p.leader.svc.state.View()
	accepts := make([]framework.Accept, len(batch))
	for i, a := range batch {
		accepts[i] = framework.Accept{OfferIDs: a.OfferIDs, AgentID: a.AgentID, Host: a.Host, RefuseFor: refuseFor}
		budget := mesossize.Budget{Limit: mesossize.MaxBatch}
		for k, d := range a.Drivers {
			task, intent, err := p.buildTask(v, &a, d, nodes)
			if errors.Is(err, errNotOffered) {
				continue
			}
			if err != nil {
				if err := p.reject(ctx, d.ID, err.Error()); err != nil {
					return err
				}
				continue
			}
			// An ACCEPT is limited in size. This driver and those behind it wait for the agent's next offer.
			if !budget.Take(mesossize.Task(&task)) {
				accepts[i].More, p.last.stale = true, true
				break
			}
			intent.ExecutorAgentId = a.ExecutorAgents[k]
			accepts[i].Tasks = append(accepts[i].Tasks, task)
			body.Launches = append(body.Launches, intent)
		}
	}
	// With nothing to launch, return the offers without a filter, so that they come back for the next plan.
	if len(body.Launches) == 0 {
		for _, a := range accepts {
			p.session.Decline(0, a.OfferIDs...)
		}
		return nil
	}
	began := time.Now()
	res, err := p.session.Writer().Write(ctx, fsmpb.NumberLaunchDrivers, body)
	if err != nil {
		return fmt.Errorf("commit launch intents: %w", err)
	}
	if len(res.Launches) != len(body.Launches) {
		mismatch := fmt.Errorf("commit %d launch intents: there are %d results", len(body.Launches), len(res.Launches))
		return errors.Join(mismatch, fsm.ResultError(res))
	}
	p.leader.metrics.Launches.Add(float64(len(body.Launches)))
	p.leader.metrics.IntentSeconds.Observe(time.Since(began).Seconds())
	// The state may have changed since the plan was made, so the state machine checks each launch again. A task whose
	// intent it has refused must not reach Mesos.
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

// batchLen returns how many of the leading accepts go into one log entry. The first always does.
func batchLen(accepts []planner.Accept) int {
	launches, size := 0, 0
	for i, a := range accepts {
		for _, d := range a.Drivers {
			size += len(d.Spec)
		}
		launches += len(a.Drivers)
		if i > 0 && (launches > maxLaunchesPerEntry || size > maxSpecBytesPerEntry) {
			return i
		}
	}
	return len(accepts)
}

// dropRescinded returns the accepts whose offers the session still has. The drivers of the others stay in the queue,
// and are placed by the next plan.
func (p *driverPolicy) dropRescinded(accepts []planner.Accept) []planner.Accept {
	if len(accepts) == 0 {
		return nil
	}
	// held has a key for each offer that the accepts use, and is true if the session still has that offer.
	held := make(map[string]bool, len(accepts))
	for _, a := range accepts {
		for _, id := range a.OfferIDs {
			held[id] = false
		}
	}
	offers := p.session.Offers()
	for i := range offers {
		if _, wanted := held[offers[i].ID.Value]; wanted {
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

// buildTask returns the task and the launch intent for a driver's next attempt, and removes the task's resources from
// a.Resources. nodes are the members' REST URLs. Any error other than errNotOffered
// means that the driver can never be launched.
//
// A driver that may get executors from the nodes, which includes any shell command, is given a secret, and one with
// uploaded files a token to fetch them. The task carries these credentials, and the intent only their hashes.
func (p *driverPolicy) buildTask(v *fsm.View, a *planner.Accept, d *fsm.Driver, nodes []string) (mesos.TaskInfo, *fsmpb.Launch, error) {
	svc, frameworkID := p.leader.svc, v.Framework().ID
	queueUser, err := v.TaskUserOf(d)
	if err != nil {
		return mesos.TaskInfo{}, nil, err
	}
	if len(d.Files) > 0 {
		if reason := query.DescribeLostFile(v, d.User, d.Spec, d.Files); reason != "" {
			return mesos.TaskInfo{}, nil, errors.New(reason)
		}
	}
	desc, err := svc.Description(d)
	if err != nil {
		return mesos.TaskInfo{}, nil, err
	}
	if run := d.Run; run.Schedule != "" {
		desc.Environment = svc.variablesOf(run).addedTo(desc.Environment)
	}
	need, err := p.leader.needs.get(d)
	if err != nil {
		return mesos.TaskInfo{}, nil, err
	}
	rest, resources, fits := need.Carve(a.Resources, mesosutil.ReservedFirst)
	if !fits {
		return mesos.TaskInfo{}, nil, errNotOffered
	}
	a.Resources = rest
	taskID := fsm.TaskID(d.ID, d.NextAttempt)
	appID := frameworkID + "-" + taskID // the framework id with which the driver itself registers
	if v.Framework().Restored {
		// An attempt with this number may have run after the backup was made. Mesos refuses the id of a framework that
		// it has removed, so make the id unique.
		appID += "-" + rand.Text()[:8]
	}
	intent := &fsmpb.Launch{
		DriverId: d.ID, Attempt: d.NextAttempt, TaskId: taskID,
		AgentId: a.AgentID, AgentHost: fsmpb.Clip(a.Host, maxHostBytes), FrameworkId: appID, TaskUser: queueUser,
	}
	place := launch.Placement{
		TaskID: taskID, AgentID: a.AgentID, FrameworkID: intent.FrameworkId,
		Attempt: int(intent.Attempt), Resources: resources, Nodes: nodes, QueueUser: queueUser,
	}
	if svc.cfg.PrivateElection != nil && svc.cfg.PrivateElection() {
		_, place.LeadingMaster, _ = strings.Cut(v.Framework().Master, "://")
	}
	if svc.cfg.Launch.UsesPlugin(desc) && mayBootstrap(d) {
		place.PluginHashes = svc.pluginHashes()
		place.ExitIfThrown = svc.commandSet() >= commandset.ExitIfThrownSince
	}
	if desc.Command != "" || svc.cfg.Launch.UsesPlugin(desc) {
		place.Secret = secret.OfDriver(taskID)
		intent.SecretHash = secret.Hash(place.Secret)
	}
	if len(d.Files) > 0 {
		place.FileServer = svc.fileServer(d)
		place.FileToken = secret.OfFetcher(taskID)
		intent.FetchHash = secret.Hash(place.FileToken)
	}
	task, err := launch.Task(svc.cfg.Launch, desc, place)
	if err == nil { // last, so that it overrides a submitted label
		task.Labels.Labels = append(task.Labels.Labels, identityLabels(frameworkID, intent)...)
	}
	return task, intent, err
}
