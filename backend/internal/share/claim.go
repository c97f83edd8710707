package share

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// claim sets room aside for one launch of a member that has nothing running: cores on one agent, and as much
// under its limits. Otherwise, a busy fine-grained application would take each core as it becomes free, and
// a launch that needs several would wait for ever.
//
// The other members just leave that room alone. No offer is held, so it doesn't matter to which framework
// Mesos offers the cores first, and other frameworks are not affected.
//
// A claim is only made if the end of fine-grained tasks is all that it takes, so never for lack of memory.
// It only binds members that began to wait later, so claims cannot block each other. Tasks may never end,
// so a claim lasts for one turn and is followed by a pause. Each further turn is twice as long.
type claim struct {
	ticket   uint64
	accounts []fsm.Account
	agent    string
	size     fsm.Usage
}

const (
	reviewEvery = 500 * time.Millisecond
	claimAfter  = time.Second
	firstTurn   = time.Minute
	longestTurn = 32 * time.Minute
	pause       = 30 * time.Second
	// offerTTL is how long an offer is remembered. Mesos repeats a declined one after 5 s.
	offerTTL = 15 * time.Second
	// tooSmallFor is how long an agent is not claimed again after it has proved too small.
	tooSmallFor = 10 * time.Minute

	maxClaims = 64
	maxAgents = 64 // remembered for each member
)

// wait is the time for which a member wants to launch and has nothing running.
type wait struct {
	ticket       uint64 // lower for those that began earlier
	since        time.Time
	agents       map[string]*candidate
	tooSmall     map[string]freeSample
	mayFitLimits bool // the end of tasks would make room under its limits

	agent   string // of its latest claim
	turn    time.Duration
	turnEnd time.Time
}

// freeSample is how many cores were free on an agent at some time.
type freeSample struct {
	free float64
	at   time.Time
}

// candidate is an agent that has room for a launch once its tasks have ended.
type candidate struct {
	freeSample
	size           fsm.Usage
	potentialCores float64 // the free cores plus those of tasks
	drained        int     // how many offers in a row were too small although no task was left
}

func (c *candidate) missing() float64 { return max(c.size.TotalCores-c.free, 0) }

func thousandths(cores float64) int64 { return int64(math.Round(cores * 1000)) }

// Declined reports an offer with this many free cores, which a launch of this size could have used if there
// had been enough cores on the agent and under the limits.
func (m *Member) Declined(agent string, free float64, size fsm.Usage) {
	if m == nil {
		return
	}
	b := m.board
	b.mu.Lock()
	defer b.mu.Unlock()
	w, seen, tasks := m.wait, freeSample{free, b.now()}, b.taskCores[agent]
	if w == nil {
		return
	}
	if small, found := w.tooSmall[agent]; found && free <= small.free && seen.at.Sub(small.at) < tooSmallFor {
		return
	}
	switch old := w.agents[agent]; {
	case thousandths(free)+tasks >= thousandths(size.TotalCores):
		w.add(agent, &candidate{freeSample: seen, size: size, potentialCores: float64(thousandths(free)+tasks) / 1000})
	case old != nil && tasks == 0:
		// Offers and the log learn of a task's end at different times, so its cores may have been counted twice.
		if old.drained++; old.drained > 1 {
			delete(w.agents, agent)
			w.tooSmall[agent] = seen
		}
	}
}

// add remembers a candidate, if necessary in place of a worse one.
func (w *wait) add(agent string, c *candidate) {
	if w.agents == nil {
		w.agents, w.tooSmall = make(map[string]*candidate), make(map[string]freeSample)
	}
	if w.agents[agent] == nil && len(w.agents) >= maxAgents {
		for id, other := range w.agents {
			if id != w.agent && (other.missing() > c.missing() || c.at.Sub(other.at) >= offerTTL) {
				delete(w.agents, id)
				break
			}
		}
	}
	if w.agents[agent] != nil || len(w.agents) < maxAgents {
		w.agents[agent] = c
	}
}

// review decides which members have a claim.
func (b *Board) review() {
	var turns map[string]fsm.Usage
	if b.Turns != nil {
		turns = b.Turns()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.idle)+len(turns)+len(b.turns) == 0 {
		return
	}
	v, now := b.state.View(), b.now()
	idle := slices.SortedFunc(maps.Keys(b.idle), func(x, y *Member) int { return cmp.Compare(x.wait.ticket, y.wait.ticket) })
	var accounts []fsm.Account
	for _, m := range idle {
		accounts = append(accounts, m.want.Accounts...)
	}
	tasks := b.taskCoresOf(v, accounts)
	var claims []claim
	for _, m := range idle {
		w := m.wait
		if now.Sub(w.since) < claimAfter || len(claims) == maxClaims {
			break
		}
		room := allowanceOf(v, m.want.Accounts, claims, tasks)
		hoped := w.mayFitLimits
		w.mayFitLimits = m.fitting(room) > 0
		agent := w.choose(room, now)
		if agent != "" {
			claims = append(claims, claim{w.ticket, m.want.Accounts, agent, w.agents[agent].size})
		}
		// A member with a claim keeps asking for offers, in case Mesos prefers others.
		if agent != "" || w.mayFitLimits != hoped && m.fit == 0 {
			m.revive()
		}
	}
	b.setClaims(append(claims, b.driverClaims(v, turns, now)...))
}

// taskCoresOf returns the cores of the fine-grained tasks of each of the accounts that has a total limit.
func (b *Board) taskCoresOf(v *fsm.View, accounts []fsm.Account) map[fsm.Account]float64 {
	if len(b.tasks) == 0 || !v.HasQuotas() {
		return nil
	}
	wanted := make(map[fsm.Account]bool)
	for _, a := range accounts {
		wanted[a] = totalsOf(v, a) != nil
	}
	cores := make(map[fsm.Account]float64)
	v.Apps(func(app *fsm.App) bool {
		for _, a := range app.Accounts() {
			if app.FineGrained && wanted[a] {
				v.Live(app.ID, func(e *fsm.Executor) bool {
					cores[a] += fsm.UsageOf(e.CPUs, 0).TotalCores
					return true
				})
			}
		}
		return true
	})
	return cores
}

// choose returns the agent to claim, or "". room is what the member may use once all tasks have ended. A
// turn stays with its agent, and the next one prefers another.
func (w *wait) choose(room Allowance, now time.Time) (best string) {
	inTurn := now.Before(w.turnEnd)
	if !inTurn && now.Before(w.turnEnd.Add(pause)) {
		return ""
	}
	rank := func(id string) float64 {
		switch {
		case id != w.agent:
			return w.agents[id].missing()
		case inTurn:
			return -1
		}
		return math.Inf(1)
	}
	for id, c := range w.agents {
		switch {
		case now.Sub(c.at) >= offerTTL:
			delete(w.agents, id)
		case !room.Allows(c.size) || thousandths(c.potentialCores-room.Claimed[id]) < thousandths(c.size.TotalCores):
		case best == "" || cmp.Or(cmp.Compare(rank(id), rank(best)), cmp.Compare(id, best)) < 0:
			best = id
		}
	}
	if best == "" {
		return ""
	}
	if w.agent = best; !inTurn {
		w.turn = min(max(2*w.turn, firstTurn), longestTurn)
		w.turnEnd = now.Add(w.turn)
	}
	return best
}

// setClaims replaces the claims, and wakes the members for which that makes room under a limit.
func (b *Board) setClaims(claims []claim) {
	old := b.claims
	b.claims = claims
	for _, c := range old {
		if slices.ContainsFunc(claims, func(now claim) bool {
			return now.ticket == c.ticket && now.size == c.size && slices.Equal(now.accounts, c.accounts)
		}) {
			continue
		}
		for _, a := range c.accounts {
			if b.waiting[a] != nil {
				b.wakeWaiting(b.state.View(), a)
			}
		}
	}
}
