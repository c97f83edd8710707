package simulation

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// notebook starts an application in client mode, and waits until it has this many of the executors that it wants.
func (c *cluster) notebook(s spec, gets int) *job {
	c.t.Helper()
	s.work = forEver
	j := c.start(s)
	c.within(slack, "the executors of "+j.name, func() bool { return len(j.live()) == gets })
	return j
}

func (c *cluster) says(j *job, text string) {
	c.t.Helper()
	c.within(slack, fmt.Sprintf("%s to be told %q", j.name, text), func() bool { return strings.Contains(j.reason(), text) })
}

func allBegun(jobs ...*job) func() bool {
	return func() bool { return !slices.ContainsFunc(jobs, func(j *job) bool { return !j.hasBegun() }) }
}

func inSetups(t *testing.T, cores []int64, test func(*cluster), setups ...setup) {
	t.Helper()
	for _, s := range setups {
		t.Run(setupNames[s], func(t *testing.T) {
			simulate(t, 1, cores, func(c *cluster) {
				c.setup = s
				c.lead()
				test(c)
			})
		})
	}
}

func TestALargeApplicationInClientModeGetsItsTurn(t *testing.T) {
	for name, small := range map[string]spec{
		"drivers":      {driver: 1, cores: 1, executors: 1},
		"applications": {cores: 2, executors: 1},
	} {
		t.Run(name, func(t *testing.T) {
			setups := []setup{withMaster, offersAlone}
			if small.driver == 0 {
				setups = append(setups, hostAlone)
			}
			inSetups(t, []int64{12}, func(c *cluster) {
				c.each = func() {
					for len(c.jobs) < 10 {
						small.work = time.Duration(5+c.IntN(20)) * time.Second
						c.start(small)
					}
				}
				c.run(time.Minute)
				large := c.start(spec{cores: 8, executors: 1, work: forEver})
				c.run(10 * time.Second)
				c.lead()
				c.within(2*time.Minute, "the large one", large.hasBegun)
			}, setups...)
		})
	}
}

func TestAnApplicationOnBusyAgentsIsNotToldThatTheyAreTooSmall(t *testing.T) {
	inSetups(t, []int64{8}, func(c *cluster) {
		c.notebook(spec{cores: 8, executors: 1}, 1)
		j := c.start(spec{cores: 3, executors: 1, work: forEver})
		c.says(j, "0 of 1 agents have 3 cpus free")
		if st, err := c.host.Load().App(c.state.View(), j.name); err != nil || st.Problem != "" {
			t.Errorf("problem = %q, error = %v, want none", st.Problem, err)
		}
	}, withMaster, hostAlone)
}

func TestStatusesAreRecordedWhileANewLeaderAwaitsTheMaster(t *testing.T) {
	inSetups(t, []int64{8, 8}, func(c *cluster) {
		c.start(spec{driver: 1, cores: 1, executors: 1, startup: 100 * time.Second, work: forEver})
		c.run(5 * time.Second)
		notebook := c.notebook(spec{cores: 1, executors: 100}, 14)
		c.stop()
		c.delay = time.Hour
		c.lead()
		c.run(2 * tick)

		ends := notebook.live()[0]
		c.finish(ends.FrameworkID, ends.TaskID())
		c.within(tick, "the end", func() bool { return len(notebook.live()) == 13 })
		c.within(slack, "its replacement", func() bool { return len(notebook.live()) == 14 })
	}, withMaster)
}
