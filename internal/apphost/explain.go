package apphost

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// reasonClaimed is the reason under which the backend counts agents whose room another job has claimed.
const reasonClaimed = backend.Reason(board.ReasonClaimed)

// Explain says why an application gets no more executors; an empty reason means that it wants
// none. Only the leader knows. Errors: ErrNotFound.
func (h *Host) Explain(id string) (api.Placement, error) {
	a, found := h.cfg.State.App(id)
	if !found || !a.Hosted() {
		return api.Placement{}, ErrNotFound
	}
	p := h.placement(a)
	redactText := h.redactor(a) // the explanation quotes the constraints and the role
	p.Reason = redactText(p.Reason)
	for i := range p.HeldBack {
		p.HeldBack[i].Needs = redactText(p.HeldBack[i].Needs)
	}
	return p, nil
}

// placement implements Explain, without redaction. It puts the backend's Shortage and the planner's reason for the wait
// into words.
func (h *Host) placement(a *fsm.App) api.Placement {
	e := h.existingEntry(a)
	switch {
	case a.Stopped:
		return api.Placement{}
	case e == nil:
		return api.Placement{Reason: "the current leader has not started scheduling this application yet"}
	case e.err != nil:
		return api.Placement{Reason: e.err.Error()}
	}
	shortage, settings := e.backend.Shortage(), e.backend.Settings()
	if shortage == nil {
		return api.Placement{}
	}
	wait := h.board.WaitOf(a, shortage.OverLimit)
	overLimit := shortage.OverLimit != (fsm.Usage{})
	if overLimit {
		// An application at its limit gets no offers, so what is known of the agents may be old, and is left out.
		limitReason := explainOverLimit(h.cfg.State.View(), a, shortage.OverLimit, e.tasks != nil, wait)
		reasons := append(appObstacles(e.backend.Status(), shortage, settings), limitReason)
		return api.Placement{Reason: strings.Join(reasons, "; ")}
	}

	// Obstacles that concern the whole application come before what the agents lack.
	out := explainAgents(shortage, settings, wait)
	reasons := appObstacles(e.backend.Status(), shortage, settings)
	// An application that has reached spark.cores.max asks for no offers, so their absence explains nothing.
	if !shortage.MaxCores || out.Agents > 0 {
		reasons = append(reasons, out.Reason)
	}
	out.Reason = strings.Join(reasons, "; ")
	return out
}

// appObstacles lists what keeps an application from getting executors on any agent, other than the limits of its
// queue and user.
func appObstacles(st backend.Status, s *backend.Shortage, settings *backend.Settings) []string {
	var reasons []string
	if !st.Subscribed {
		reasons = append(reasons, wording.NotSubscribed(st.Err))
	}
	if s.Paused != nil {
		reasons = append(reasons, "no host may be used: "+cmp.Or(s.Paused.Reason, "all are excluded"))
	}
	if s.MaxCores {
		reasons = append(reasons, fmt.Sprintf("spark.cores.max=%d is reached", settings.CoresMax))
	}
	if s.MaxGPUs {
		reasons = append(reasons, fmt.Sprintf("spark.mesos.gpus.max=%d is reached", settings.MaxGPUs))
	}
	return reasons
}

// explainAgents says how many agents have room for an application's next executor, and what holds back the others.
func explainAgents(s *backend.Shortage, settings *backend.Settings, wait planner.Wait) api.Placement {
	largest := ""
	if s.Largest != (backend.Room{}) {
		largest = wording.Room(s.Largest.Cores, s.Largest.MemMiB, s.Largest.GPUs, s.Needs.GPUs > 0)
	}
	withRoom := s.Agents[""] // the key is the reason for rejecting an agent, and is empty if the agent has room
	out := wording.Explain(withRoom, heldBack(s, settings, wait.BlockedBy), largest)
	yieldsToClaim := wait.Cause == planner.ClaimedRoom && s.Agents[reasonClaimed] > 0
	switch {
	case out.Agents == 0:
		out.Reason = wording.NoOffer(strings.Join(settings.Framework.Roles, ", "))
	case wait.Cause == planner.FirmGuarantee || yieldsToClaim:
		out.Reason = wait.String() + "; " + out.Reason
	}
	if s.Partial {
		out.Reason += "; some agents may not be counted"
	}
	return out
}

// explainOverLimit says which limit has no room for an application's next launch, which would add size to its accounts.
// If no account's limit explains that, it returns the planner's reason, wait.
func explainOverLimit(v *fsm.View, a *fsm.App, size fsm.Usage, fineGrained bool, wait planner.Wait) string {
	what := "an executor"
	switch {
	case fineGrained && size.TotalMemMiB > 0:
		what = "a task with a new executor"
	case fineGrained:
		what = "a task"
	}
	if reason := query.ExplainTooLarge(v, a.Accounts(), size, what); reason != "" {
		return reason
	}
	for _, account := range a.Accounts() {
		if reason := query.ExplainOverLimit(account.String(), v.QuotaOf(account), v.Usage(account), size, what); reason != "" {
			return reason
		}
	}
	return wait.String()
}

// heldBack counts the agents that each rule rejects, in the order in which the rules apply. blocker is the claim
// that blocks the application, or nil.
func heldBack(s *backend.Shortage, settings *backend.Settings, blocker *planner.Claim) (out []api.HeldBack) {
	claimant := "another job"
	if blocker != nil {
		claimant = blocker.Name()
	}
	for _, r := range []struct {
		reason      backend.Reason
		rule, needs string
	}{
		{framework.ReasonExcluded, wording.RuleExcluded, ""},
		{framework.ReasonConstraints, "constraint", strings.TrimSuffix(settings.Constraints.String(), ":")},
		{reasonClaimed, wording.RuleHold, claimant},
		{framework.ReasonGPUs, "gpus", wording.Count(s.Needs.GPUs, "gpu") + " free"},
		{framework.ReasonResources, "resources", s.Resources + " free"},
		{framework.ReasonCores, "cpus", wording.Count(max(s.Needs.Cores, 1), "cpu") + " free"},
		{framework.ReasonMemory, "mem", wording.Memory(s.Needs.MemMiB) + " free"},
		{framework.ReasonMaintenance, wording.RuleMaintenance, wording.NoMaintenance},
		{framework.ReasonDropped, wording.RuleDropped, ""},
		{framework.ReasonPorts, "ports", "the ports " + strings.Trim(fmt.Sprint(settings.Ports), "[]") + " free"},
		{framework.ReasonLocality, wording.RuleLocality, ""},
	} {
		if n := s.Agents[r.reason]; n > 0 {
			out = append(out, api.HeldBack{Rule: r.rule, Needs: r.needs, Agents: n})
		}
	}
	return out
}

// Shortage returns what an application lacks, and its settings. Both are nil if it lacks nothing, or if this
// node is not subscribed to Mesos for it.
func (h *Host) Shortage(a *fsm.App) (*backend.Shortage, *backend.Settings) {
	e := h.existingEntry(a)
	if e == nil || e.err != nil {
		return nil, nil
	}
	s := e.backend.Shortage()
	if s == nil || !e.backend.Status().Subscribed {
		return nil, nil
	}
	return s, e.backend.Settings()
}
