package index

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
	// answersKept limits the cached answers, each of which takes a bit per agent.
	answersKept = 8192
	// valueBytes limits the constraints' values that are kept with them.
	valueBytes = 4 << 20
)

// Attributes finds the agents that meet constraints, like mesosutil.Constraints.Match. It is built when the first
// constraint is looked up, and is safe for concurrent use.
type Attributes struct {
	n   int
	of  func(int) []mesos.Attribute
	all Set

	mu      sync.Mutex
	columns map[string]*column // by name
	answers map[[2]string]Set  // by name and values
	bytes   int                // of those values
}

// column has the agents with one attribute.
type column struct {
	cells []cell

	indexed bool
	texts   map[string][]int  // by value
	sets    map[string][]cell // by item
	scalars []cell            // in ascending order
	ranges  []span
}

type cell struct {
	agent     int
	attribute []mesos.Attribute // just one
}

type span struct {
	agent      int
	begin, end uint64
}

// NewAttributes returns an index of n agents. Their attributes must not change.
func NewAttributes(n int, of func(int) []mesos.Attribute) *Attributes {
	return &Attributes{n: n, of: of, all: FirstN(n)}
}

// Matching returns the agents that meet all constraints. The caller must not change the set.
func (x *Attributes) Matching(constraints mesosutil.Constraints) Set {
	out := x.all
	for i, c := range constraints {
		if one := x.meeting(c); i == 0 || len(one) == 0 {
			out = one
		} else {
			out = out.And(one)
		}
	}
	return out
}

func (x *Attributes) meeting(c mesosutil.Constraint) Set {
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
	out, found := x.answers[key]
	if !found {
		// Empty answers are not kept, because most of them are as quick to find again.
		if out = col.meeting(c); len(out) > 0 || len(col.ranges) > BlockSize {
			if x.bytes += len(key[1]); len(x.answers) == answersKept || x.bytes > valueBytes {
				clear(x.answers)
				x.bytes = len(key[1])
			}
			x.answers[key] = out
		}
	}
	return out
}

func (x *Attributes) build() {
	x.columns, x.answers = make(map[string]*column), make(map[[2]string]Set)
	for agent := range x.n {
		attributes := x.of(agent)
		for i := len(attributes) - 1; i >= 0; i-- { // the last one of a name wins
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

func (col *column) index() {
	col.indexed, col.texts, col.sets = true, make(map[string][]int), make(map[string][]cell)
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

func (col *column) meeting(c mesosutil.Constraint) (out Set) {
	if len(c.Values) == 0 {
		for _, has := range col.cells {
			out.Add(has.agent)
		}
		return out
	}
	if !col.indexed {
		col.index()
	}
	one := mesosutil.Constraints{c}
	rarest := col.sets[c.Values[0]]
	for _, v := range c.Values {
		for _, agent := range col.texts[v] {
			out.Add(agent)
		}
		if len(col.sets[v]) < len(rarest) {
			rarest = col.sets[v]
		}
		col.addRangesWith(v, &out)
	}
	for _, set := range rarest {
		if one.Match(set.attribute) {
			out.Add(set.agent)
		}
	}
	least := sort.Search(len(col.scalars), func(i int) bool { return one.Match(col.scalars[i].attribute) })
	for _, scalar := range col.scalars[least:] {
		out.Add(scalar.agent)
	}
	return out
}

func (col *column) addRangesWith(value string, to *Set) {
	if len(col.ranges) == 0 {
		return
	}
	if n, err := strconv.ParseUint(value, 10, 64); err == nil {
		for _, r := range col.ranges {
			if r.begin <= n && n <= r.end {
				to.Add(r.agent)
			}
		}
	}
}
