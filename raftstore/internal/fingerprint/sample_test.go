package fingerprint

import "testing"

func TestASampleOfALargeValueFindsWidespreadDifferences(t *testing.T) {
	type state struct {
		Count   int
		List    []int
		Tenants map[string]map[int]*bool
	}
	build := func() *state {
		s := &state{List: make([]int, 20_000), Tenants: map[string]map[int]*bool{"a": {}}}
		for i := range s.List {
			s.Tenants["a"][i] = new(false)
		}
		return s
	}
	everyTenth := func(change func(*state, int)) func(*state) {
		return func(s *state) {
			for i := 0; i < len(s.List); i += 10 {
				change(s, i)
			}
		}
	}
	for name, change := range map[string]func(*state){
		"field":   func(s *state) { s.Count++ },
		"length":  func(s *state) { s.List = nil },
		"missing": func(s *state) { s.Tenants = map[string]map[int]*bool{"b": nil} },
		"slice":   everyTenth(func(s *state, i int) { s.List[i]++ }),
		"map":     everyTenth(func(s *state, i int) { *s.Tenants["a"][i] = true }),
	} {
		s := build()
		agrees := Sample(s, 15_000)
		if change(s); agrees(s) || !agrees(build()) {
			t.Errorf("%s: the changed value agrees: %v, and an equal one: %v; want only the equal one", name, agrees(s), agrees(build()))
		}
	}
}
