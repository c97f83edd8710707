package fsm

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// unended returns the drivers that have not ended, other than runs, oldest first.
func unended(v *View) (all []*Driver) {
	v.After(0, func(d *Driver) bool {
		if !d.State.Terminal() && d.Run.Schedule == "" {
			all = append(all, d)
		}
		return true
	})
	return all
}

// checkJobs checks from the records alone that a replacement waits exactly as long as it has predecessors, and
// that these are being killed.
func checkJobs(t fataler, v *View) {
	t.Helper()
	all, earlier := unended(v), map[[2]string][]*Driver{}
	if v.records.jobs.Len() != len(all) {
		t.Fatalf("the index of jobs has %d drivers, want %d", v.records.jobs.Len(), len(all))
	}
	for _, d := range all {
		job := [2]string{d.User, d.Name}
		var want []*Driver
		if d.Exclusive && d.State != DriverKilling {
			want = earlier[job]
		}
		if got := v.Predecessors(d); !slices.Equal(got, want) || d.Replacing != (len(want) > 0) || d.Replacing && d.State != DriverQueued {
			t.Fatalf("%s is %s, replacing: %t, with %d predecessors; want %d", d.ID, d.State, d.Replacing, len(got), len(want))
		}
		for _, o := range want {
			if o.State != DriverKilling {
				t.Fatalf("%s waits for %s, which is %s; want KILLING", d.ID, o.ID, o.State)
			}
		}
		earlier[job] = append(earlier[job], d)
	}
}

// checkReplacement checks that a replacement has killed its job if it took effect, and nothing else.
func (m *trial) checkReplacement(before, after *View, c *fsmpb.SubmitDriver, effective bool) {
	for _, was := range unended(before) {
		is, found := after.Driver(was.ID)
		killed := !found || is.State == DriverKilling || is.State == DriverKilled
		same := was.User == c.User && was.Name == c.Name
		if want := same && effective || was.State == DriverKilling; killed != want {
			m.Fatalf("%s is killed: %t, want %t", was.ID, killed, want)
		}
		m.reach("a waiting replacement", same && effective && was.State.Active())
		m.reach("a chain of replacements", same && effective && was.Replacing)
		m.reach("a refused replacement", same && !effective)
	}
}
