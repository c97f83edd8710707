package planner

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

const (
	// maxCacheEntries limits the results that an AttributeIndex or a BlockMemo caches. A cached AgentSet takes one bit per agent.
	maxCacheEntries = 8192
	// maxValueBytes limits the total size of the constraints' values in the keys of AttributeIndex.cache.
	maxValueBytes = 4 << 20
)

// AttributeIndex is an inverted index that finds the agents that meet constraints, with the same result as
// mesosutil.Constraints.Match. It is built when the first constraint is looked up, and is safe for concurrent use.
type AttributeIndex struct {
	n            int // the number of agents
	attributesOf func(int) []mesos.Attribute
	all          AgentSet

	mu         sync.Mutex             // guards the fields below, and the columns
	columns    map[string]*column     // by attribute name; nil until the index is built
	cache      map[[2]string]AgentSet // the agents that meet a constraint, by its attribute name and joined values
	cacheBytes int                    // total size of the joined values in cache
}

// column has the agents that have an attribute of one name. The attribute's type may differ from agent to agent.
type column struct {
	cells []cell // by position

	// The indexes by type, which buildIndex fills when a constraint first names a value.
	indexed bool
	texts   map[string][]int  // the agents by value
	sets    map[string][]cell // by each item of the set
	scalars []cell            // in ascending order of value
	ranges  []span
}

// cell is one agent's value of an attribute.
type cell struct {
	agent     int
	attribute []mesos.Attribute // a slice of one element, as Constraints.Match takes it
}

// span is one range of an agent's attribute. It includes both begin and end.
type span struct {
	agent      int
	begin, end uint64
}

// NewAttributeIndex returns an index of n agents. attributesAt returns the attributes at a position, which must not change.
func NewAttributeIndex(n int, attributesAt func(int) []mesos.Attribute) *AttributeIndex {
	return &AttributeIndex{n: n, attributesOf: attributesAt, all: FirstAgents(n)}
}

// Matching returns the agents that meet all constraints. The caller must not change the set.
func (x *AttributeIndex) Matching(constraints mesosutil.Constraints) AgentSet {
	out := x.all
	for i, c := range constraints {
		if matches := x.matchingOne(c); i == 0 || len(matches) == 0 {
			out = matches
		} else {
			out = out.And(matches)
		}
	}
	return out
}

// matchingOne returns the agents that meet one constraint. The caller must not change the set.
func (x *AttributeIndex) matchingOne(c mesosutil.Constraint) AgentSet {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.columns == nil {
		x.build()
	}
	col := x.columns[c.Attribute]
	if col == nil {
		return nil
	}
	key := [2]string{c.Attribute, strings.Join(c.Values, ",")}
	out, found := x.cache[key]
	if !found {
		// An empty result is as quick to compute again, unless that has to scan many ranges.
		if out = col.matching(c); len(out) > 0 || len(col.ranges) > BlockSize {
			x.cacheBytes += len(key[1])
			if len(x.cache) == maxCacheEntries || x.cacheBytes > maxValueBytes {
				clear(x.cache)
				x.cacheBytes = len(key[1])
			}
			x.cache[key] = out
		}
	}
	return out
}

// build sorts the attributes of all agents into columns. It must be called with mu held.
func (x *AttributeIndex) build() {
	x.columns, x.cache = make(map[string]*column), make(map[[2]string]AgentSet)
	for agent := range x.n {
		attributes := x.attributesOf(agent)
		for i := len(attributes) - 1; i >= 0; i-- { // if an agent has a name twice, the last one counts
			col := x.columns[attributes[i].Name]
			if col == nil {
				col = new(column)
				x.columns[attributes[i].Name] = col
			}
			if len(col.cells) == 0 || col.cells[len(col.cells)-1].agent != agent {
				col.cells = append(col.cells, cell{agent, attributes[i : i+1]})
			}
		}
	}
}

// buildIndex fills the column's indexes by type.
func (col *column) buildIndex() {
	col.indexed = true
	col.texts = make(map[string][]int)
	col.sets = make(map[string][]cell)
	for _, c := range col.cells {
		switch a := &c.attribute[0]; {
		case a.Type == mesos.TEXT && a.Text != nil:
			col.texts[a.Text.Value] = append(col.texts[a.Text.Value], c.agent)
		case a.Type == mesos.SET && a.Set != nil:
			for _, item := range a.Set.Item {
				col.sets[item] = append(col.sets[item], c)
			}
		case a.Type == mesos.SCALAR && a.Scalar != nil && !math.IsNaN(a.Scalar.Value):
			col.scalars = append(col.scalars, c)
		case a.Type == mesos.RANGES && a.Ranges != nil:
			for _, r := range a.Ranges.Range {
				col.ranges = append(col.ranges, span{c.agent, r.Begin, r.End})
			}
		}
	}
	slices.SortFunc(col.scalars, func(a, b cell) int { return cmp.Compare(a.attribute[0].Scalar.Value, b.attribute[0].Scalar.Value) })
}

// matching returns the agents of the column that meet c. A constraint without values only requires the attribute.
func (col *column) matching(c mesosutil.Constraint) (out AgentSet) {
	if len(c.Values) == 0 {
		for _, entry := range col.cells {
			out.Add(entry.agent)
		}
		return out
	}
	if !col.indexed {
		col.buildIndex()
	}
	single := mesosutil.Constraints{c}
	// A text or a range matches if it has any of the values. A set must have them all, so only the sets with the rarest
	// value need to be checked.
	rarest := col.sets[c.Values[0]]
	for _, v := range c.Values {
		for _, agent := range col.texts[v] {
			out.Add(agent)
		}
		if len(col.sets[v]) < len(rarest) {
			rarest = col.sets[v]
		}
		out = col.addRangesWith(out, v)
	}
	for _, set := range rarest {
		if single.Match(set.attribute) {
			out.Add(set.agent)
		}
	}
	// A constraint is a lower bound for a scalar, so the matches are at the end of the sorted list.
	first := sort.Search(len(col.scalars), func(i int) bool { return single.Match(col.scalars[i].attribute) })
	for _, scalar := range col.scalars[first:] {
		out.Add(scalar.agent)
	}
	return out
}

// addRangesWith adds the agents to a set that have a range which includes value, if that is a number. Like append, it
// returns the set.
func (col *column) addRangesWith(to AgentSet, value string) AgentSet {
	if len(col.ranges) == 0 {
		return to
	}
	if n, err := strconv.ParseUint(value, 10, 64); err == nil {
		for _, r := range col.ranges {
			if r.begin <= n && n <= r.end {
				to.Add(r.agent)
			}
		}
	}
	return to
}
