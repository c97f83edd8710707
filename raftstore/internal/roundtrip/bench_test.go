package roundtrip

import (
	"encoding/json"
	"strconv"
	"testing"
)

// BenchmarkEncodeState shows what the checks cost, beside encoding/json alone.
func BenchmarkEncodeState(b *testing.B) {
	type state struct {
		ByID  map[int]*job
		Queue []*job
	}
	for _, shared := range []bool{false, true} {
		s := &state{ByID: map[int]*job{}}
		for i := range 20_000 {
			s.ByID[i] = &job{Name: "job " + strconv.Itoa(i), Tags: []string{"x"}}
			if s.Queue = append(s.Queue, s.ByID[i]); !shared {
				s.Queue[i] = &job{Name: s.ByID[i].Name, Tags: []string{"x"}}
			}
		}
		b.Run("shared="+strconv.FormatBool(shared)+"/checked", func(b *testing.B) {
			for c := codecFor[state](1); b.Loop(); {
				if _, _, err := c.EncodeState(s); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run("shared="+strconv.FormatBool(shared)+"/unchecked", func(b *testing.B) {
			for b.Loop() {
				if _, err := json.Marshal(s); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
