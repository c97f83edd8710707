package backend

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

func atCommandSet(set uint32) func(*Config) {
	return func(c *Config) {
		l := &fake.Log{State: c.State}
		l.Version.Store(set)
		c.Log = l
	}
}

func TestTotalsContainNothingThatAnOldMemberWouldDrop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := suiteWith(t, atCommandSet(3))
		for _, want := range []Totals{{ExcludedHosts: []string{"h"}}, {Profiles: []Profile{{ID: 1, Total: 1, Resources: "fpga:1"}}}} {
			if err := s.RequestTotalExecutors(t.Context(), want); !errors.Is(err, ErrOldMember) {
				t.Errorf("%+v: got %v, want ErrOldMember", want, err)
			}
		}
		s.do(s.RequestTotalExecutors(t.Context(), Totals{Executors: 1, Hosts: map[string]int{"h": 2}}))
		if a, _ := s.cfg.State.App(s.cfg.AppID); len(a.Hosts) != 1 || len(a.Totals[0].Hosts) != 0 {
			t.Errorf("got %+v, want only the name of the preferred host", a)
		}
	})
}

func TestResourcesAndTasksPerHostBeginWithCommandSet6(t *testing.T) {
	for set, want := range map[uint32]bool{4: false, 5: false, 6: true} {
		synctest.Test(t, func(t *testing.T) {
			s := suiteWith(t, atCommandSet(set))
			s.do(s.RequestTotalExecutors(t.Context(), Totals{Executors: 1, Hosts: map[string]int{"h": 2}, ExcludedHosts: []string{"x"}}))
			a, _ := s.cfg.State.App(s.cfg.AppID)
			assert.Equal(t, fmt.Sprint("tasks per host at command set ", set), len(a.Totals[0].Hosts) > 0, want)
			err := s.RequestTotalExecutors(t.Context(), Totals{Profiles: []Profile{{ID: 1, Total: 1, Resources: "fpga:1"}}})
			assert.Equal(t, fmt.Sprint("resources at command set ", set), !errors.Is(err, ErrOldMember), want)
		})
	}
}

func TestAMaintenanceIsRecordedOnlyIfAllMembersKnowTheCommand(t *testing.T) {
	for set, want := range map[uint32]bool{3: false, 4: true} {
		synctest.Test(t, func(t *testing.T) {
			s := suiteWith(t, atCommandSet(set))
			s.offer(offerOf("1", execMem, 4))
			time.Sleep(time.Second)
			s.mesos.Stream <- scheduler.EventInverseOffers{Offers: []mesos.InverseOffer{{
				OfferID: mesos.OfferID{Value: "i"}, AgentID: &mesos.AgentID{Value: "s1"},
				Unavailability: mesos.Unavailability{Start: mesos.TimeInfo{Nanoseconds: time.Now().Add(time.Minute).UnixNano()}},
			}}}
			time.Sleep(time.Second)
			e, _ := s.cfg.State.Executor(s.cfg.AppID, "0")
			assert.Equal(t, fmt.Sprint("recorded at command set ", set), e.MaintenanceMs != 0, want)
		})
	}
}

func TestTheOptionsOfAProgramWaitForTheLastMember(t *testing.T) {
	l := &fake.Log{State: fsm.New()}
	l.Clocked.Store(true)
	s := suiteWith(t, func(c *Config) { c.State, c.Log = l.State, l })
	s.Close()
	s.cfg.RequestWait = 0
	for _, c := range []struct {
		set, release uint32
		refusal      error
		committed    bool
	}{{8, 2, ErrOldMember, false}, {9, 1, nil, false}, {9, 2, nil, true}} {
		l.Version.Store(c.set)
		s.program = programInfo{version: 2, minVersion: func() uint32 { return c.release }, reportRunning: true}
		err := s.checkOptions(t.Context())
		s.do(s.commitOptions(t.Context(), &framework.Writer{Log: l, Term: 1, Clock: time.Now}))
		a, _ := l.State.App(s.cfg.AppID)
		if !errors.Is(err, c.refusal) {
			t.Errorf("%+v: the check of the options: got %v, want %v", c, err, c.refusal)
		}
		if a.Options.GetReportRunning() != c.committed {
			t.Errorf("%+v: the committed option to report running executors: got %v, want %v", c, a.Options.GetReportRunning(), c.committed)
		}
	}
}
