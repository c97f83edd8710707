package host

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

const claimed = backend.Reason(board.ReasonClaimed)

// Explain says why an application gets no more executors; an empty reason means that it wants
// none. Only the leader knows. Errors: ErrNotFound.
func (h *Host) Explain(id string) (api.Placement, error) {
	a, found := h.cfg.State.App(id)
	if !found || !a.Hosted() {
		return api.Placement{}, ErrNotFound
	}
	p, redact := h.placement(a), h.redactor(a) // it quotes the constraints and the role
	p.Reason = redact(p.Reason)
	for i := range p.HeldBack {
		p.HeldBack[i].Needs = redact(p.HeldBack[i].Needs)
	}
	return p, nil
}

func (h *Host) placement(a *fsm.App) api.Placement {
	e := h.known(a)
	switch {
	case a.Stopped:
		return api.Placement{}
	case e == nil:
		return api.Placement{Reason: "the current leader has not started scheduling this application yet"}
	case e.err != nil:
		return api.Placement{Reason: e.err.Error()}
	}
	s, set := e.backend.Shortage(), e.backend.Settings()
	if s == nil {
		return api.Placement{}
	}
	largest := ""
	if s.Largest != (backend.Room{}) {
		largest = wording.Room(s.Largest.Cores, s.Largest.MemMiB, s.Largest.GPUs, s.Needs.GPUs > 0)
	}
	wait := h.board.WaitOf(a, s.OverLimit)
	out := wording.Explain(s.Agents[""], heldBack(s, set, wait.BlockedBy), largest)
	if wait.Cause == planner.FirmGuarantee || wait.Cause == planner.ClaimedRoom && s.Agents[claimed] > 0 {
		out.Reason = wait.String() + "; " + out.Reason
	}
	if out.Agents == 0 {
		out.Reason = wording.NoOffer(strings.Join(set.Framework.Roles, ", "))
	}
	if s.Partial {
		out.Reason += "; some agents may not be counted"
	}
	if s.OverLimit != (fsm.Usage{}) { // it gets no offers, so what is known of the agents may be old
		out = api.Placement{Reason: overLimit(h.cfg.State.View(), a, s.OverLimit, e.tasks != nil, wait)}
	}
	var first []string
	if st := e.backend.Status(); !st.Subscribed {
		first = append(first, wording.NotSubscribed(st.Err))
	}
	if s.Paused != nil {
		first = append(first, "no host may be used: "+cmp.Or(s.Paused.Reason, "all are excluded"))
	}
	if s.MaxCores {
		first = append(first, fmt.Sprintf("spark.cores.max=%d is reached", set.CoresMax))
	}
	if s.MaxGPUs {
		first = append(first, fmt.Sprintf("spark.mesos.gpus.max=%d is reached", set.MaxGPUs))
	}
	if !s.MaxCores || out.Agents > 0 || s.OverLimit != (fsm.Usage{}) { // or it has not asked for offers
		first = append(first, out.Reason)
	}
	out.Reason = strings.Join(first, "; ")
	return out
}

// overLimit explains which limit has no room for an application's next launch.
func overLimit(v *fsm.View, a *fsm.App, size fsm.Usage, fine bool, wait planner.Wait) string {
	what := "an executor"
	switch {
	case fine && size.TotalMemMiB > 0:
		what = "a task with a new executor"
	case fine:
		what = "a task"
	}
	if why := query.TooLarge(v, a.Accounts(), size, what); why != "" {
		return why
	}
	for _, account := range a.Accounts() {
		if why := query.OverLimit(account, v.QuotaOf(account), v.Usage(account), size, what); why != "" {
			return why
		}
	}
	return wait.String()
}

// heldBack counts the agents that each rule rejects, in the order in which the rules apply.
func heldBack(s *backend.Shortage, set *backend.Settings, by *planner.Claim) (out []api.HeldBack) {
	claimant := "another job"
	if by != nil {
		claimant = by.Name()
	}
	for _, r := range []struct {
		reason      backend.Reason
		rule, needs string
	}{
		{backend.ReasonExcluded, wording.RuleExcluded, ""},
		{backend.ReasonConstraints, "constraint", strings.TrimSuffix(set.Constraints.String(), ":")},
		{claimed, wording.RuleHold, claimant},
		{backend.ReasonGPUs, "gpus", wording.Count(s.Needs.GPUs, "gpu") + " free"},
		{backend.ReasonResources, "resources", s.Resources + " free"},
		{backend.ReasonCores, "cpus", wording.Count(max(s.Needs.Cores, 1), "cpu") + " free"},
		{backend.ReasonMemory, "mem", wording.Memory(s.Needs.MemMiB) + " free"},
		{backend.ReasonMaintenance, wording.RuleMaintenance, wording.NoMaintenance},
		{backend.ReasonDropped, wording.RuleDropped, ""},
		{backend.ReasonPorts, "ports", "the ports " + strings.Trim(fmt.Sprint(set.Ports), "[]") + " free"},
		{backend.ReasonLocality, wording.RuleLocality, ""},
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
	e := h.known(a)
	if e == nil || e.err != nil {
		return nil, nil
	}
	s := e.backend.Shortage()
	if s == nil || !e.backend.Status().Subscribed {
		return nil, nil
	}
	return s, e.backend.Settings()
}
