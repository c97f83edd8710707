package dispatcher

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// A leader looks at the nodes again and again. Each look shows which of them are healthy.
func TestLeadersRecordOnlyEventsThatTheJournalLacks(t *testing.T) {
	s, index := fsm.New(), uint64(0)
	differ := make(map[string]int)
	for i, c := range []struct {
		leader  string
		term    uint64
		healthy string
		checks  int
		want    string
	}{
		{"n1", 2, "n1 n2", 1, "leader elected n1 term 2"},
		{"n1", 2, "n1 n2", steadyChecks, ""},
		{"n1", 2, "n1", steadyChecks - 1, ""},
		{"n1", 2, "n1 n2", 1, ""}, // it was only slow
		{"n1", 2, "n1", steadyChecks, "node unhealthy n2 no response"},
		{"n1", 2, "n1", steadyChecks, ""},
		{"n1", 3, "n1", steadyChecks, "leader elected n1 term 3"},
		{"n2", 31, "n2", steadyChecks, "leader elected n2 term 31, after n1; node unhealthy n1 no response; node healthy again n2"},
		{"n2", 31, "n2", steadyChecks, ""},
		{"n2", 3, "n2", 1, "leader elected n2 term 3"},
	} {
		var told []string
		for range c.checks {
			var members []raftstore.Member
			for _, id := range []string{"n1", "n2"} {
				members = append(members, raftstore.Member{ID: id, Healthy: strings.Contains(c.healthy, id)})
			}
			v := s.View()
			for _, e := range append(electionEvents(v, c.leader, c.term), nodeEvents(v, members, differ)...) {
				told = append(told, strings.TrimSpace(e.What+" "+e.Node+" "+e.Message))
				index++
				stamp := fsm.Stamp{TimeMs: 1}
				binary.BigEndian.PutUint64(stamp.RequestID[:], index)
				entry, err := fsm.Encode(fsmpb.NumberRecordEvent, stamp, &fsmpb.RecordEvent{Event: e})
				if err != nil {
					t.Fatal(err)
				}
				s.Apply(index, entry)
			}
		}
		if got := strings.Join(told, "; "); got != c.want {
			t.Errorf("step %d: events = %q, want %q", i, got, c.want)
		}
	}
}
