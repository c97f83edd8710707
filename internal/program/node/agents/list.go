// Package agents lists the Mesos agents and what runs on them. It queries the master only on demand, and shares
// the response among all callers.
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
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

const (
	// freshFor is how long the master's response is cached.
	freshFor = 5 * time.Second
	// cacheFactor and maxCacheTime protect a slow master: its response is cached for cacheFactor times as long as it took, up to
	// maxCacheTime.
	cacheFactor  = 20
	maxCacheTime = 30 * time.Second
	// refreshWait is how long a caller waits for a fresh response before it settles for a stale one.
	refreshWait = time.Second
)

// Config holds a List's data sources.
type Config struct {
	// Ask returns the agents that the master knows, as operator.Client.Agents does.
	Ask func(ctx context.Context) ([]operator.Agent, error)
	// View returns the state of this node.
	View func() *fsm.View
	// Apps returns the applications that this node hosts; those without exclusions may be missing. Optional.
	Apps func(v *fsm.View) api.AppList
	// GPUs returns the number of GPUs that a driver uses.
	GPUs func(d *fsm.Driver) float64
	// Role is the dispatcher's role. Default "*".
	Role  string
	Clock func() time.Time
}

// List lists agents. It is safe for concurrent use.
type List struct {
	cfg  Config
	stop context.CancelFunc
	ctx  context.Context
	work sync.WaitGroup

	mu       sync.Mutex
	known    *answer       // the latest response; nil before the first
	inFlight chan struct{} // closed when the master responds; nil if no request is in flight
	next     time.Time     // when the master may be asked again
	err      error         // from the latest request
}

// answer is one response from the master, with resource usage split between this cluster and others.
type answer struct {
	at     time.Time
	agents []agent
}

// New returns a List. The caller must call Stop when it is done with it.
func New(cfg Config) *List {
	if cfg.Role == "" {
		cfg.Role = "*"
	}
	l := &List{cfg: cfg}
	l.ctx, l.stop = context.WithCancel(context.Background())
	return l
}

// Stop cancels any request to the master, and waits for it to return.
func (l *List) Stop() {
	l.mu.Lock()
	l.stop() // no new requests from now on
	l.mu.Unlock()
	l.work.Wait()
}

// latest returns the master's latest response, and an error that explains why it is stale or incomplete. It starts
// a new request if the cached response has expired.
func (l *List) latest(ctx context.Context) (*answer, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.inFlight == nil && !l.cfg.Clock().Before(l.next) && l.ctx.Err() == nil {
		l.inFlight = make(chan struct{})
		l.work.Go(l.refresh)
	}
	if l.inFlight == nil {
		return l.known, l.err
	}
	inFlight, timeout := l.inFlight, (<-chan time.Time)(nil)
	if l.known != nil {
		timeout = time.After(refreshWait)
	}
	l.mu.Unlock()
	select {
	case <-inFlight:
	case <-timeout:
	case <-ctx.Done():
	}
	l.mu.Lock()
	return l.known, l.err
}

func (l *List) refresh() {
	began := l.cfg.Clock()
	said, err := l.cfg.Ask(l.ctx)
	now := l.cfg.Clock()
	var a *answer
	if said != nil {
		a = &answer{at: now, agents: l.read(said)}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if a != nil {
		l.known = a
	}
	l.err, l.next = err, now.Add(min(max(freshFor, cacheFactor*now.Sub(began)), maxCacheTime))
	close(l.inFlight)
	l.inFlight = nil
}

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
