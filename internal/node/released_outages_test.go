package node_test

import (
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestReleasedDataSurvivesOutages(t *testing.T) {
	testutil.Slow(t)
	t.Parallel()
	for _, r := range released.All {
		for _, o := range released.Outages {
			t.Run(r.Commit+"/"+o.Name, func(t *testing.T) {
				t.Parallel()
				d := releasedData{Release: r, t: t, dir: released.Data(t, r.Commit), master: netutil.ReserveAddr(t)}
				d.survive(o, released.LatestSnapshot(t, d.dir, "n1", "n2", "n3")/2)
			})
		}
	}
}

func TestReleasedClustersSurviveOutages(t *testing.T) {
	testutil.Slow(t)
	t.Parallel()
	// The tail of recovered must not reach back to the entries with which n1 and n3 have joined.
	for folder, tail := range map[string]uint64{"recovered": 6, "retired": 10, "teams": 8, "stand-ins": 3, "failed-launches": 5} {
		for _, r := range released.With(t, folder) {
			for _, o := range released.Outages {
				t.Run(folder+"/"+r.Commit+"/"+o.Name, func(t *testing.T) {
					t.Parallel()
					unpackCluster(t, r, folder).survive(o, tail)
				})
			}
		}
	}
}

// survive checks the state of the nodes that are up, and that the late one catches up with a further command. The tail has the given
// number of entries before the latest snapshot, which the release took for its backup, and all after it.
func (d releasedData) survive(o released.Outage, tail uint64) {
	whole := d.replay("n1")
	o.Prepare(d.t, d.dir, released.LatestSnapshot(d.t, d.dir, "n1", "n2", "n3")-tail)
	check := func(n *node.Node) {
		d.checkLasting(n)
		d.checkOutcomes(n)
		d.checkApplications(n)
		d.checkFileContents(n)
		assert.Elements(d.t, "the records of "+n.ID(), d.records(n), whole)
	}
	if o.LosesTail {
		check = d.withoutTail(whole, d.replay(o.Up[0]))
	}

	network := &raftstore.MemNetwork{}
	up := d.openSome(network, o.Up...)
	for _, n := range up {
		check(n)
	}
	killed := d.killADriver(up[0])

	late := d.openSome(network, o.Late)[0]
	if state := answer[api.Driver](d.t, late, "/v1/drivers/"+killed).State; state != "KILLED" && state != "KILLING" {
		d.t.Errorf("%s: got the state %s for %s, want it killed", o.Late, state, killed)
	}
	wantSameStates(d.t, late)
}

// killADriver kills a waiting driver, or else an active one, and returns its id.
func (d releasedData) killADriver(n *node.Node) string {
	v := n.State().View()
	if v.Framework().Retired {
		d.post(n, "/v1/cluster/reinstate", "{}")
	}
	id := slices.Concat(slices.Collect(v.Waiting), slices.Collect(v.Active))[0].ID
	d.post(n, "/v1/submissions/kill/"+id, "")
	return id
}

// withoutTail returns a check that a node has nothing that only the tail has made, and all that the tail would not have changed.
// Other records may change as soon as a leader finds the unfinished work.
func (d releasedData) withoutTail(whole, head []string) func(*node.Node) {
	if !slices.ContainsFunc(whole, func(record string) bool { return !slices.Contains(head, record) }) {
		d.t.Fatalf("the tail adds nothing to %q", head)
	}
	return func(n *node.Node) {
		got := d.records(n)
		for _, record := range whole {
			assert.Equal(d.t, fmt.Sprintf("%s has %q", n.ID(), record), slices.Contains(got, record), slices.Contains(head, record))
		}
	}
}

// replay returns the records after all entries in the log of a stopped node.
func (d releasedData) replay(id string) []string {
	state := fsm.New()
	assert.NoError(d.t, raftstore.ExportSnapshot(d.file(id), d.file("encryption-keys"), "", replica.Machine{State: state}, io.Discard))
	return recordsOf(state.View())
}

// records returns the records of a node that is up to date.
func (d releasedData) records(n *node.Node) []string {
	answer[object](d.t, n, "/v1/drivers")
	return recordsOf(n.State().View())
}

// recordsOf has a line for each driver, application and schedule, with what only a user can change.
func recordsOf(v *fsm.View) (lines []string) {
	driver := func(d *fsm.Driver) bool {
		lines = append(lines, fmt.Sprint("driver ", d.ID, " ", d.Name))
		return true
	}
	v.Waiting(driver)
	v.Retrying(driver)
	v.Active(driver)
	v.Finished(driver)
	for app := range v.Apps {
		lines = append(lines, "application "+app.ID)
	}
	for s := range v.Schedules {
		lines = append(lines, fmt.Sprint("schedule ", s.Name, " ", s.Cron))
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

// wantSameStates compares the checksums of the three nodes' states.
func wantSameStates(t *testing.T, n *node.Node) {
	t.Helper()
	var members []raftstore.MemberChecksum
	testutil.WaitUntil(t, "a checksum from each node", func() bool {
		v, err := n.Store().Verify(t.Context())
		members = v.Members
		return err == nil && !slices.ContainsFunc(members, func(m raftstore.MemberChecksum) bool { return m.Checksum == "" })
	})
	assert.Equal(t, "the number of members", len(members), 3)
	for _, m := range members {
		assert.Equal(t, "the checksum of "+m.ID, m.Checksum, members[0].Checksum)
	}
}
