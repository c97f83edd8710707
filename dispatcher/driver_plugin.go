package dispatcher

import (
	"context"
	"encoding/hex"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/bootstrap"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

const (
	// confirmLimit is how long a status waits for its agent to confirm a failed bootstrap. confirmsAtOnce
	// limits the concurrent requests.
	confirmLimit   = 2 * time.Second
	confirmsAtOnce = 16
)

// pluginHashes returns the hashes of the plug-ins that the members serve, or nil unless all of
// them have announced theirs.
func (s *Service) pluginHashes() (hashes []string) {
	for _, m := range s.log.Status().Members {
		n, _ := s.state.Node(m.ID)
		if len(n.GetPluginSha256()) == 0 {
			return nil
		}
		hashes = append(hashes, hex.EncodeToString(n.PluginSha256))
	}
	slices.Sort(hashes)
	return slices.Compact(hashes)
}

// mayBootstrap reports whether the driver's next or current attempt may download the plug-in. After too many
// failed downloads, the plug-in is embedded in the task, so that any further failure is the driver's own.
func mayBootstrap(d *fsm.Driver) bool {
	failed := 0
	for _, a := range slices.Backward(d.Attempts) {
		if a.EndedMs != 0 && !a.Dropped {
			break
		}
		if a.Dropped && a.StartedMs != 0 {
			failed++
		}
	}
	return failed < maxFailedStarts
}

// vetBootstrap returns the check that turns the failure of a task into a dropped launch if the task could not
// download the plug-in, or nil if that cannot be the cause.
func (l *Leader) vetBootstrap(st *fsm.Status) func(context.Context) {
	if st.State != int32(fsm.TaskFailed) || hasReason(st, mesos.REASON_RECONCILIATION) || !bootstrap.MayHaveFailed(st.Message) {
		return nil
	}
	a := l.svc.stillBootstrapping(st.TaskId)
	if a == nil {
		return nil
	}
	return func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, confirmLimit)
		defer cancel()
		select {
		case l.confirming <- struct{}{}:
			defer func() { <-l.confirming }()
			if stderr, err := l.svc.endOf(ctx, FileOf(a, l.svc.state.Framework().ID, "stderr")); err == nil && !bootstrap.Failed(stderr) {
				return
			}
		case <-ctx.Done():
		}
		// If the agent does not respond, the exit status is the best evidence there is.
		st.State, st.Message = int32(fsm.TaskDropped), bootstrap.Failure
	}
}

// awaitExitStatuses replaces each reconciled failure of a task that may not have downloaded the plug-in or its
// uploaded files with the task's last status. A reconciliation status does not say why a task failed. The master
// remembers a finished task only until the agent's own update is acknowledged, so that update is still to come.
func (s *Service) awaitExitStatuses(all []*fsm.Status) {
	for i, st := range all {
		if st.State == int32(fsm.TaskFailed) && hasReason(st, mesos.REASON_RECONCILIATION) {
			if s.stillFetching(st.TaskId) {
				all[i] = proto.CloneOf(st)
				all[i].State = int32(fsm.TaskStaging)
			} else if a := s.stillBootstrapping(st.TaskId); a != nil {
				all[i] = proto.CloneOf(a.Last)
			}
		}
	}
}

// stillBootstrapping returns the task's attempt if, as far as the state shows, it is still running the bootstrap
// and Spark has not started.
func (s *Service) stillBootstrapping(task string) *fsm.Attempt {
	d, found := s.state.Driver(fsm.DriverOfTask(task))
	if !found || !d.State.Active() || !mayBootstrap(d) || s.log.Status().MinVersion < fsm.BootstrapSince {
		return nil
	}
	a := d.Current()
	if a.TaskID != task || a.Last == nil {
		return nil
	}
	conf := &s.cfg.Launch
	if desc, err := s.Description(d); err != nil || len(conf.Bootstrap) == 0 || conf.PluginURI != "" || !conf.UsesPlugin(desc) {
		return nil
	}
	if len(query.Applications(s.state.View(), a)) > 0 {
		return nil
	}
	return a
}
