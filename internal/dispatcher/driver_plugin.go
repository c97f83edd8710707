package dispatcher

import (
	"context"
	"encoding/hex"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/agenthealth"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// A driver that gets its executors from the nodes needs the Spark plug-in. Its task usually starts with a bootstrap, a
// small program that downloads the plug-in from any node (see internal/launch). A failed download is not
// the driver's fault, so the code in this file recognizes it, and turns the task's failure into a dropped launch, which
// returns the driver to the queue.

const (
	// bootstrapCheckTimeout is how long a status waits for its agent to confirm a failed bootstrap.
	bootstrapCheckTimeout = 2 * time.Second
	// maxBootstrapChecks limits how many such checks run at once.
	maxBootstrapChecks = 16
)

// pluginHashes returns the distinct SHA-256 hashes, in hex, of the plug-ins that the members serve. It returns nil
// unless every member has announced its hash, because the bootstrap accepts only a jar with one of these hashes. It leaves out a
// member that the others refuse as too old, whose plug-in may lack what drivers need.
func (s *Service) pluginHashes() (hashes []string) {
	for _, m := range s.log.Status().Members {
		n, _ := s.state.Node(m.ID)
		if len(n.GetPluginSha256()) == 0 {
			return nil
		}
		if n.CommandVersion >= commandset.Oldest {
			hashes = append(hashes, hex.EncodeToString(n.PluginSha256))
		}
	}
	slices.Sort(hashes)
	return slices.Compact(hashes)
}

// mayBootstrap reports whether the driver's next or current attempt may download the plug-in. After too many
// failed downloads, the plug-in is embedded in the task, so that any further failure is the driver's own.
func mayBootstrap(d *fsm.Driver) bool {
	failed := 0
	// Count the drops since the last attempt that really ran. A dropped attempt that had started was running the
	// bootstrap.
	for _, a := range slices.Backward(d.Attempts) {
		if a.EndedMs != 0 && !a.Dropped {
			break
		}
		if a.Dropped && a.StartedMs != 0 {
			failed++
		}
	}
	return failed < agenthealth.MaxRelaunches
}

// checkBootstrap implements framework.Config.CheckStatus. If st may mean that the task's script has given up before Spark, it
// returns a check that the engine runs before committing st, and otherwise nil. A driver could exit with the same status as
// the script, so the check reads the task's stderr before it rewrites st to TASK_DROPPED.
func (l *Leader) checkBootstrap(st *fsm.Status) func(context.Context) {
	if st.State != int32(fsmpb.TaskFailed) || hasReason(st, mesos.REASON_RECONCILIATION) {
		return nil
	}
	if !launch.DownloadMayHaveFailed(st.Message) && !launch.CheckMayHaveFailed(st.Message) {
		return nil
	}
	d, desc := l.svc.startingDriver(st.TaskId)
	switch {
	case d == nil:
	case launch.CheckMayHaveFailed(st.Message) && len(agenthealth.FailedLaunches(d)) < agenthealth.MaxRelaunches:
		return func(ctx context.Context) {
			stderr, _ := l.readStderr(ctx, d.Current()) // without it, nothing proves that the job has not run
			if line := launch.CheckFailure(stderr); line != "" {
				st.State, st.Message = int32(fsmpb.TaskDropped), line
			}
		}
	case launch.DownloadMayHaveFailed(st.Message) && l.svc.downloadsPlugin(d, desc):
		return func(ctx context.Context) {
			// If the agent does not respond, the exit status is the best evidence there is.
			if stderr, err := l.readStderr(ctx, d.Current()); err != nil || launch.DownloadHasFailed(stderr) {
				st.State, st.Message = int32(fsmpb.TaskDropped), launch.BootstrapFailure
			}
		}
	}
	return nil
}

// readStderr returns the tail of an attempt's stderr for checkBootstrap.
func (l *Leader) readStderr(ctx context.Context, a *fsm.Attempt) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, bootstrapCheckTimeout)
	defer cancel()
	select {
	case l.bootstrapChecks <- struct{}{}:
		defer func() { <-l.bootstrapChecks }()
		return l.svc.readTail(ctx, FileOf(a, l.svc.state.Framework().ID, "stderr"))
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// deferReconciledFailures keeps a TASK_FAILED from the master out of the log if the task's launch or its script
// may have failed. It replaces that element of all with a status that does not end the attempt.
//
// The master only repeats a task's state, without the reason, so committing that would blame the driver. It is safe to
// wait: the master remembers a finished task only until the agent's own update is acknowledged, so that update, with
// the reason, is still to come.
func (s *Service) deferReconciledFailures(all []*fsm.Status) {
	for i, st := range all {
		repeated := hasReason(st, mesos.REASON_RECONCILIATION) || hasReason(st, mesos.REASON_AGENT_REREGISTERED)
		if st.State != int32(fsmpb.TaskFailed) || !repeated {
			continue
		}
		if d, found := s.state.Driver(fsm.DriverOfTask(st.TaskId)); found && query.IsStaging(d, st.TaskId) {
			all[i] = proto.CloneOf(st)
			all[i].State = int32(fsmpb.TaskStaging)
		} else if d, _ := s.startingDriver(st.TaskId); d != nil {
			all[i] = proto.CloneOf(d.Current().Last)
		}
	}
}

// startingDriver returns the driver of a task if, as far as the state shows, the task may still be running the script that
// precedes Spark. Otherwise it returns nil.
func (s *Service) startingDriver(task string) (*fsm.Driver, *launch.Description) {
	d, found := s.state.Driver(fsm.DriverOfTask(task))
	if !found || !d.State.Active() || d.Current().TaskID != task || d.Current().Last == nil {
		return nil, nil
	}
	desc, err := s.Description(d)
	if err != nil || desc.Command != "" || len(query.Applications(s.state.View(), d.Current())) > 0 {
		return nil, nil
	}
	return d, desc
}

// downloadsPlugin reports whether the script of a driver's current attempt downloads the plug-in.
func (s *Service) downloadsPlugin(d *fsm.Driver, desc *launch.Description) bool {
	conf := &s.cfg.Launch
	return mayBootstrap(d) && len(conf.Bootstrap) > 0 && conf.PluginURI == "" && conf.UsesPlugin(desc)
}
