package query

import (
	"cmp"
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
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file lists the Mesos agents and what runs on them. It queries the master only on demand, and shares the response
// among all callers.

const (
	// minCacheTime is the shortest time for which the master's response is cached.
	minCacheTime = 5 * time.Second
	// cacheFactor and maxCacheTime protect a slow master: its response is cached for cacheFactor times as long as the
	// request took, up to maxCacheTime.
	cacheFactor  = 20
	maxCacheTime = 30 * time.Second
	// refreshTimeout is how long a caller waits for a fresh response before it settles for a stale one.
	refreshTimeout = time.Second
	// defaultLimit is how many agents are listed if the query sets no limit.
	defaultLimit = 100
)

// AgentListConfig holds an AgentList's data sources.
type AgentListConfig struct {
	// Fetch returns the agents that the master knows, as mesosapi.Client.Agents does.
	Fetch func(ctx context.Context) ([]mesosapi.Agent, error)
	// View returns this node's copy of the replicated state.
	View func() *fsm.View
	// Apps returns the hosted applications. It may omit those that exclude no agents. Optional.
	Apps func(v *fsm.View) api.AppList
	// GPUs returns the number of GPUs that a driver uses. Optional.
	GPUs func(d *fsm.Driver) float64
	// Role is the dispatcher's Mesos role. The default is "*".
	Role  string
	Clock func() time.Time
}

// AgentList lists the agents, from a cache of the master's latest response. It is safe for concurrent use.
type AgentList struct {
	cfg    AgentListConfig
	cancel context.CancelFunc // cancels ctx
	ctx    context.Context    // for requests to the master, which may outlive the call that starts them
	wg     sync.WaitGroup     // counts the running refresh

	mu          sync.Mutex    // guards the fields below
	cached      *listing      // the latest response; nil before the first
	inFlight    chan struct{} // closed when the master responds; nil if no request is in flight
	nextRefresh time.Time     // when the master may be asked again
	err         error         // from the latest request
}

// listing is one response from the master, with each agent's used resources split between this cluster and others. It
// is immutable.
type listing struct {
	at     time.Time
	agents []agent // sorted by key
}

// NewAgentList returns an AgentList. The caller must call Stop when it is done with it.
func NewAgentList(cfg AgentListConfig) *AgentList {
	cfg.Role = cmp.Or(cfg.Role, "*")
	l := &AgentList{cfg: cfg}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// Stop cancels any request to the master, and waits for it to return.
func (l *AgentList) Stop() {
	l.mu.Lock()
	l.cancel() // under mu, so that latest starts no request after wg.Wait has begun
	l.mu.Unlock()
	l.wg.Wait()
}

// latest returns the master's latest response, which may be nil, and an error that explains why it is stale or
// incomplete. If the cached response has expired, latest starts a request. It waits for that request until ctx ends,
// but only for refreshTimeout if it has a stale response to fall back on.
func (l *AgentList) latest(ctx context.Context) (*listing, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.inFlight == nil && !l.cfg.Clock().Before(l.nextRefresh) && l.ctx.Err() == nil {
		l.inFlight = make(chan struct{})
		l.wg.Go(l.refresh)
	}
	if l.inFlight == nil {
		return l.cached, l.err
	}
	inFlight := l.inFlight
	var timeout <-chan time.Time
	if l.cached != nil {
		timeout = time.After(refreshTimeout)
	}
	l.mu.Unlock()
	select {
	case <-inFlight:
	case <-timeout:
	case <-ctx.Done():
	}
	l.mu.Lock()
	return l.cached, l.err
}

// refresh asks the master and updates the cache. At most one refresh runs at a time. If the master lists nothing, the
// previous response stays.
func (l *AgentList) refresh() {
	start := l.cfg.Clock()
	reported, err := l.cfg.Fetch(l.ctx)
	now := l.cfg.Clock()
	var fresh *listing
	if reported != nil {
		fresh = &listing{at: now, agents: l.convert(reported)}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cached = cmp.Or(fresh, l.cached)
	l.err = err
	cacheTime := max(minCacheTime, cacheFactor*now.Sub(start))
	l.nextRefresh = now.Add(min(cacheTime, maxCacheTime))
	close(l.inFlight)
	l.inFlight = nil
}

// filter selects agents. Zero values do not filter.
type filter struct {
	words    []string // each must occur in the ID, host or attributes
	states   []string
	excluded bool   // only agents that are paused or excluded
	after    string // key of the last agent on the previous page
	limit    int    // the size of a page
}

// parseFilter parses the query parameters of AgentList.Agents.
func parseFilter(params url.Values) (f filter, err error) {
	f.words = strings.Fields(strings.ToLower(params.Get("q")))
	f.limit = defaultLimit
	for _, list := range params["state"] {
		for s := range strings.SplitSeq(list, ",") {
			state := strings.ToUpper(strings.TrimSpace(s))
			if !slices.Contains(api.AgentStates, state) {
				return f, fmt.Errorf("unknown state '%s': use %s", wording.Truncate(state), strings.Join(api.AgentStates, " "))
			}
			f.states = append(f.states, state)
		}
	}
	if text := params.Get("excluded"); text != "" {
		if f.excluded, err = strconv.ParseBool(text); err != nil {
			return f, errors.New("excluded must be true or false")
		}
	}
	if text := params.Get("limit"); text != "" {
		if f.limit, err = strconv.Atoi(text); err != nil || f.limit < 1 || f.limit > 1000 {
			return f, errors.New("limit must be a number from 1 to 1000")
		}
	}
	after, err := base64.RawURLEncoding.DecodeString(params.Get("cursor"))
	if err != nil {
		return f, errors.New("invalid cursor")
	}
	f.after = string(after)
	return f, nil
}

// Agents returns a page of agents. params has the query parameters q, state, excluded, limit and cursor, and an error
// means that one of them is invalid. A failure to reach the master is reported in the result's Problem instead.
// Of the private jobs that caller may not see, it omits the names and the reasons for exclusions.
func (l *AgentList) Agents(ctx context.Context, caller Caller, params url.Values) (api.AgentList, error) {
	f, err := parseFilter(params)
	if err != nil {
		return api.AgentList{}, err
	}
	all, fetchErr := l.latest(ctx)
	view := l.cfg.View()
	out := api.AgentList{Agents: []api.Agent{}, Role: l.cfg.Role, States: make(map[string]int), Resources: []api.AgentResource{}}
	if fetchErr != nil {
		out.Problem = Redact(fetchErr.Error())
	}
	if all == nil {
		all = l.fromLog(view)
		out.FromLog = true
	}
	out.AsOf = all.at.UTC()
	byAgent, byHost := l.exclusions(view)
	failing := make(map[string]*api.FailingAgent)
	for _, a := range l.Failing() {
		failing[a.ID] = &a
	}
	paused := make(map[string]*api.PausedAgent) // by ID, or by host in lower case
	for _, a := range PausedAgents(view) {
		paused[cmp.Or(a.ID, strings.ToLower(a.Host))] = &a
	}
	lastKey := ""
	onPage := make(map[string]bool)
	for i := range all.agents {
		a := &all.agents[i]
		if slices.ContainsFunc(f.words, func(word string) bool { return !strings.Contains(a.text, word) }) {
			continue
		}
		// The counts by state and of exclusions cover all agents that match the search, whatever the other filters are.
		out.States[a.State]++
		exclusions := slices.Concat(byAgent[a.ID], byHost[strings.ToLower(a.Host)])
		pause := cmp.Or(paused[a.ID], paused[strings.ToLower(a.Host)])
		excluded := len(exclusions) > 0 || pause != nil || (failing[a.ID] != nil && failing[a.ID].ExcludedUntil != nil)
		if excluded {
			out.Excluded++
		}
		if (len(f.states) > 0 && !slices.Contains(f.states, a.State)) || (f.excluded && !excluded) {
			continue
		}
		out.Matching++
		out.Resources = addResources(out.Resources, a.Resources)
		switch {
		case a.key <= f.after: // on an earlier page
		case len(out.Agents) == f.limit: // on a later page
			out.NextCursor = base64.RawURLEncoding.EncodeToString([]byte(lastKey))
		default:
			shown := a.Agent
			shown.Exclusions = exclusions
			shown.Failing, shown.Paused = failing[a.ID], pause
			onPage[a.ID] = true
			out.Agents = append(out.Agents, shown)
			lastKey = a.key
		}
	}
	// Drivers and executors come from the current state, and are only collected for the agents on this page.
	usages := usageOfAgents(view, func(agent string) bool { return onPage[agent] })
	seen := caller.View(view)
	for i := range out.Agents {
		a := &out.Agents[i]
		a.Drivers, a.Executors = usages[a.ID].tasks()
		hidePrivateText(a, seen)
	}
	normalize(out.Resources)
	return out, nil
}

// Failing returns the agents whose launches keep failing. It does not ask the master.
func (l *AgentList) Failing() []api.FailingAgent { return FailingAgents(l.cfg.View(), l.cfg.Clock()) }

// Paused returns the agents and hosts that an operator has paused.
func (l *AgentList) Paused() []api.PausedAgent { return PausedAgents(l.cfg.View()) }

// addResources adds the amounts in more to those of the same name in total, and returns the updated slice.
func addResources(total, more []api.AgentResource) []api.AgentResource {
	for _, r := range more {
		i := slices.IndexFunc(total, func(t api.AgentResource) bool { return t.Name == r.Name })
		if i < 0 {
			total = append(total, r)
			continue
		}
		t := &total[i]
		t.Total += r.Total
		t.Ours += r.Ours
		t.Others += r.Others
		t.Free += r.Free
	}
	return total
}

// fromLog lists the agents on which the replicated state shows something running. It is the fallback if the master has
// never responded.
func (l *AgentList) fromLog(v *fsm.View) *listing {
	out := &listing{at: l.cfg.Clock()}
	if fw := v.Framework(); fw.State != fsm.FrameworkSubscribed && fw.SinceMs > 0 {
		out.at = Time(fw.SinceMs) // the list has not been updated since then
	}
	for id, u := range usageByAgent(v) {
		out.agents = append(out.agents, newAgent(api.Agent{ID: id, Host: u.host, State: api.AgentUnknown}))
	}
	slices.SortFunc(out.agents, func(a, b agent) int { return strings.Compare(a.key, b.key) })
	return out
}
