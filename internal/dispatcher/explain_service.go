package dispatcher

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file has the requests with which any node finds out why a driver waits, or would wait. They ask the leader (see
// explain.go), with a short timeout. The responses are only advice, so a leader that does not respond makes only
// Impossible fail.

// Waiting explains what a driver waits for, or returns nil if it is not waiting. A running driver may
// wait for its first executor from the nodes. It asks the leader and takes a second at most.
func (s *Service) Waiting(ctx context.Context, d *fsm.Driver) *api.Placement {
	switch d.State {
	case fsm.DriverQueued, fsm.DriverRetrying:
		p := s.askPlacement(ctx, explainRequest{Driver: d.ID})
		return &p
	case fsm.DriverRunning:
		app := appWithoutExecutor(s.state.View(), d.Current())
		if app == "" {
			return nil
		}
		p := s.WaitingApp(ctx, app)
		if p != nil {
			p.Reason = "no executor yet: " + p.Reason
		}
		return p
	}
	return nil
}

// appWithoutExecutor returns the id of the attempt's latest application that is running without an executor, or "".
func appWithoutExecutor(v *fsm.View, attempt *fsm.Attempt) (id string) {
	for _, a := range query.Applications(v, attempt) {
		if lacksExecutor(v, a) {
			id = a.ID
		}
	}
	return id
}

// lacksExecutor reports whether an application is running without an executor.
func lacksExecutor(v *fsm.View, a *fsm.App) bool {
	lacks := !a.Stopped && len(a.AgentExecutors) == 0
	v.Live(a.ID, func(*fsm.Executor) bool {
		lacks = false
		return false
	})
	return lacks
}

// Reasons returns what each of these drivers is waiting for, if the leader responds within a second.
func (s *Service) Reasons(ctx context.Context, ids []string) (reasons map[string]string) {
	if s.ask(ctx, explainRequest{Drivers: ids}, &reasons) != nil {
		return nil
	}
	return reasons
}

// Impossible returns those of these drivers that no known agent could ever run or give an executor, or that are larger than a
// limit, with the reason for each. Without ids, it covers the running drivers and a sample of the queue. It fails unless the
// leader responds within a second.
func (s *Service) Impossible(ctx context.Context, ids []string) (reasons map[string]string, err error) {
	err = s.ask(ctx, explainRequest{Drivers: ids, Impossible: true}, &reasons)
	return reasons, err
}

// WaitingApp explains why an application gets no more executors, or returns nil if it wants none.
// It asks the leader and takes a second at most.
func (s *Service) WaitingApp(ctx context.Context, id string) *api.Placement {
	p := s.askPlacement(ctx, explainRequest{App: id})
	if p.Reason == "" {
		return nil
	}
	return &p
}

// MesosProblem asks the leader why it is not subscribed to Mesos, which takes a second at most. It
// returns "" if that is unknown.
func (s *Service) MesosProblem(ctx context.Context) (reason string) {
	_ = s.ask(ctx, explainRequest{Mesos: true}, &reason) // without a response, the reason is unknown
	return reason
}

// askPlacement asks the leader a question whose response is an api.Placement. If that fails, the placement's reason
// says why.
func (s *Service) askPlacement(ctx context.Context, q explainRequest) api.Placement {
	var p api.Placement
	if err := s.ask(ctx, q, &p); err != nil {
		p.Reason = "unknown, because the leader does not answer: " + err.Error()
		if errors.Is(err, raftstore.ErrNoLeader) {
			p.Reason = "no leader is known, and only a leader launches drivers"
			if reason := s.log.Status().Waiting; reason != "" {
				p.Reason += ": " + reason
			}
		}
	}
	return p
}

// ask sends q to the leader, which may be this node, and decodes the result of Leader.Answer into response. It takes at
// most askTimeout.
func (s *Service) ask(ctx context.Context, q explainRequest, response any) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	data, err := json.Marshal(q)
	if err != nil {
		return err
	}
	if data, err = s.log.Ask(ctx, data); err != nil {
		return err
	}
	return json.Unmarshal(data, response)
}

// DryRun checks a submission and returns what would happen to it if user submitted it. It returns the same errors as
// Submit, except those about a full queue.
func (s *Service) DryRun(ctx context.Context, sub launch.Submission, user string) (api.DryRun, error) {
	d, warnings, err := launch.Describe(s.cfg.Launch, sub)
	if err != nil {
		return api.DryRun{}, err
	}
	cmd, err := s.submission(d)
	if err != nil {
		return api.DryRun{}, err
	}
	need, warnings, err := s.review(d, nil, warnings)
	if err != nil {
		return api.DryRun{}, err
	}
	cmd.User = user
	if err := cmp.Or(s.checkSubmittedQueue(ctx, d, cmd.Queue), s.checkAccess(ctx, cmd)); err != nil {
		return api.DryRun{}, err
	}
	out := api.DryRun{
		Warnings:  make([]string, 0, len(warnings)),
		Placement: s.askPlacement(ctx, explainRequest{Spec: cmd.Spec, User: user, Fresh: true}),
	}
	for _, w := range warnings {
		out.Warnings = append(out.Warnings, w.String())
	}
	if w := s.adviseOnLimits(need, cmd); w != "" { // the placement covers the agents
		out.Warnings = append(out.Warnings, w)
	}
	return out, nil
}
