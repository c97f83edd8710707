package planner_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func attribute(r *rand.Rand) mesos.Attribute {
	a, n := mesos.Attribute{Name: fmt.Sprint("n", r.IntN(3))}, r.IntN(8)
	switch r.IntN(5) {
	case 0:
		a.Type, a.Text = mesos.TEXT, &mesos.Value_Text{Value: fmt.Sprint(n)}
	case 1:
		a.Type, a.Scalar = mesos.SCALAR, &mesos.Value_Scalar{Value: float64(n) / 2}
	case 2:
		a.Type, a.Set = mesos.SET, &mesos.Value_Set{Item: []string{fmt.Sprint(n), fmt.Sprint(r.IntN(8)), "x"}}
	case 3:
		a.Type, a.Ranges = mesos.RANGES, &mesos.Value_Ranges{Range: []mesos.Value_Range{{Begin: uint64(n), End: uint64(n + r.IntN(3))}}}
	}
	return a
}

func TestAttributesAgreeWithMatch(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 40 {
		agents := make([][]mesos.Attribute, r.IntN(200))
		for i := range agents {
			for range r.IntN(5) {
				agents[i] = append(agents[i], attribute(r))
			}
		}
		x := planner.NewAttributeIndex(len(agents), func(i int) []mesos.Attribute { return agents[i] })
		for range 50 {
			var cs mesosutil.Constraints
			for range r.IntN(3) {
				c := mesosutil.Constraint{Attribute: fmt.Sprint("n", r.IntN(4))}
				for range r.IntN(3) {
					c.Values = append(c.Values, []string{"0", "1", "2", "3", "7", "9", "1.5", " 2", "x", "NaN", "-Inf"}[r.IntN(11)])
				}
				cs = append(cs, c)
			}
			want := planner.FirstAgents(len(agents)).Where(func(i int) bool { return cs.Match(agents[i]) })
			if got, want := slices.Collect(x.Matching(cs).All()), slices.Collect(want.All()); !slices.Equal(got, want) {
				t.Fatalf("%v: got %v, want %v", cs, got, want)
			}
		}
	}
}

func TestAttributesOfAnAgentAreReadOnce(t *testing.T) {
	reads := 0
	x := planner.NewAttributeIndex(100, func(i int) []mesos.Attribute {
		reads++
		return []mesos.Attribute{{Name: "host", Type: mesos.TEXT, Text: &mesos.Value_Text{Value: fmt.Sprint(i)}}}
	})
	for i := range 100 {
		if got := x.Matching(mesosutil.Constraints{{Attribute: "host", Values: []string{fmt.Sprint(i)}}}); got.Len() != 1 || !got.Has(i) {
			t.Fatalf("agents matching host %d = %v, want only that one", i, got)
		}
	}
	if reads != 100 {
		t.Errorf("%d reads for 100 agents", reads)
	}
}

func TestAmountsAgreeWithHold(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	some := func() room.Size {
		return room.Size{MilliCores: r.Int64N(9), MemMiB: r.Int64N(9), GPUs: r.Int64N(9) / 8}
	}
	for range 300 {
		n := 1 + r.IntN(200)
		x := planner.NewAmountIndex(n, func(int) room.Size { return some() })
		x.Put(r.IntN(n), some())
		among := planner.FirstAgents(n).Where(func(int) bool { return r.IntN(3) > 0 })
		wanted, from := some(), r.IntN(n+1)
		var want []int
		next, largest := -1, x.Maximal(among)
		for i := range among.All() {
			if x.Of(i).Contains(wanted) {
				if want = append(want, i); next < 0 && i >= from {
					next = i
				}
			}
			if !slices.ContainsFunc(largest, func(l room.Size) bool { return l.Contains(x.Of(i)) }) {
				t.Fatalf("%v is larger than all of %v", x.Of(i), largest)
			}
		}
		if got := slices.Collect(x.AtLeast(among, wanted).All()); !slices.Equal(got, want) {
			t.Fatalf("Holding: got %v, want %v", got, want)
		}
		if got := x.Next(among, from, wanted); got != next {
			t.Fatalf("Next: got %d, want %d", got, next)
		}
	}
}

func TestPutAgreesWithANewIndex(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	some := func() room.Size {
		return room.Size{MilliCores: r.Int64N(50) - 1, MemMiB: r.Int64N(9), GPUs: r.Int64N(30) / 29}
	}
	for range 30 {
		n := 1 + r.IntN(150)
		x := planner.NewAmountIndex(n, func(int) room.Size { return some() })
		for range 200 {
			i, a := r.IntN(n), some()
			if r.IntN(10) > 0 {
				a = a.Min(x.Of(i))
			}
			x.Put(i, a)
			if x.Of(i) != a {
				t.Fatalf("after agent %d got %v: its amount: got %v, want %v", i, a, x.Of(i), a)
			}
			if !reflect.DeepEqual(x, planner.NewAmountIndex(n, x.Of)) {
				t.Fatalf("after agent %d got %v: got the index %v, want a new one's %v", i, a, x, planner.NewAmountIndex(n, x.Of))
			}
		}
	}
}
