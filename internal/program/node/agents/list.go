package agents

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// filter selects agents. Zero values do not filter.
type filter struct {
	words    []string // each must occur in the ID, host or attributes
	states   []string
	excluded bool
	after    string // key of the last agent on the previous page
	limit    int
}

func parse(v url.Values) (f filter, err error) {
	f.words, f.limit = strings.Fields(strings.ToLower(v.Get("q"))), 100
	for _, list := range v["state"] {
		for s := range strings.SplitSeq(list, ",") {
			state := strings.ToUpper(strings.TrimSpace(s))
			if !slices.Contains(api.AgentStates, state) {
				return f, fmt.Errorf("unknown state '%s': use %s", wording.Truncate(state), strings.Join(api.AgentStates, " "))
			}
			f.states = append(f.states, state)
		}
	}
	if text := v.Get("excluded"); text != "" {
		if f.excluded, err = strconv.ParseBool(text); err != nil {
			return f, errors.New("excluded must be true or false")
		}
	}
	if text := v.Get("limit"); text != "" {
		if f.limit, err = strconv.Atoi(text); err != nil || f.limit < 1 || f.limit > 1000 {
			return f, errors.New("limit must be a number from 1 to 1000")
		}
	}
	after, err := base64.RawURLEncoding.DecodeString(v.Get("cursor"))
	if err != nil {
		return f, errors.New("invalid cursor")
	}
	f.after = string(after)
	return f, nil
}

// Agents returns a page of agents. v has the parameters q, state, excluded, limit and cursor; an error
// means that one of them is invalid.
func (l *List) Agents(ctx context.Context, v url.Values) (api.AgentList, error) {
	f, err := parse(v)
	if err != nil {
		return api.AgentList{}, err
	}
	known, problem := l.latest(ctx)
	view := l.cfg.View()
	out := api.AgentList{Agents: []api.Agent{}, Role: l.cfg.Role, States: make(map[string]int), Resources: []api.AgentResource{}}
	if problem != nil {
		out.Problem = query.Redact(problem.Error())
	}
	if known == nil {
		known, out.FromLog = l.fromLog(view), true
	}
	out.AsOf = known.at.UTC()
	byAgent, byHost := l.excluded(view)
	last, onPage := "", make(map[string]bool)
	for i := range known.agents {
		a := &known.agents[i]
		if slices.ContainsFunc(f.words, func(word string) bool { return !strings.Contains(a.text, word) }) {
			continue
		}
		out.States[a.State]++
		exclusions := slices.Concat(byAgent[a.ID], byHost[strings.ToLower(a.Host)])
		if len(exclusions) > 0 {
			out.Excluded++
		}
		if len(f.states) > 0 && !slices.Contains(f.states, a.State) || f.excluded && len(exclusions) == 0 {
			continue
		}
		out.Matching++
		out.Resources = sum(out.Resources, a.Resources)
		switch {
		case a.key <= f.after:
		case len(out.Agents) == f.limit:
			out.NextCursor = base64.RawURLEncoding.EncodeToString([]byte(last))
		default:
			shown := a.Agent
			shown.Exclusions = exclusions
			onPage[a.ID] = true
			out.Agents, last = append(out.Agents, shown), a.key
		}
	}
	run := runningOn(view, func(agent string) bool { return onPage[agent] })
	for i := range out.Agents {
		run[out.Agents[i].ID].fill(&out.Agents[i])
	}
	normalize(out.Resources)
	return out, nil
}

func sum(total, more []api.AgentResource) []api.AgentResource {
	for _, r := range more {
		i := slices.IndexFunc(total, func(t api.AgentResource) bool { return t.Name == r.Name })
		if i < 0 {
			total = append(total, r)
			continue
		}
		t := &total[i]
		t.Total, t.Ours, t.Others, t.Free = t.Total+r.Total, t.Ours+r.Ours, t.Others+r.Others, t.Free+r.Free
	}
	return total
}

// fromLog lists the agents on which the replicated state shows something running.
func (l *List) fromLog(v *fsm.View) *answer {
	out := &answer{at: l.cfg.Clock()}
	if fw := v.Framework(); fw.State != fsm.FrameworkSubscribed && fw.SinceMs > 0 {
		out.at = query.Time(fw.SinceMs) // the list has not been updated since then
	}
	for id, o := range running(v) {
		out.agents = append(out.agents, newAgent(api.Agent{ID: id, Host: o.host, State: api.AgentUnknown}))
	}
	slices.SortFunc(out.agents, func(a, b agent) int { return strings.Compare(a.key, b.key) })
	return out
}
