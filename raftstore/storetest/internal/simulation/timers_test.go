package simulation

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// expiring counts commands, and resets the count a week after the last one.
func expiring() simulation {
	s := counter()
	s.Apply = func(s *state, c command) (int, error) {
		if c.N < 0 {
			s.Count = 0
			return 0, nil
		}
		s.Count++
		s.Timers.Set("expiry", c.Now.AddDate(0, 0, 7), command{N: -1})
		return 0, nil
	}
	return s
}

func TestEventuallyMayNeedADistantTimer(t *testing.T) {
	testutil.Slow(t)
	s := expiring()
	s.Eventually = failIf(func(s *state) bool { return s.Count > 0 })
	storetest.Simulate(t, s)
}

func TestEventuallyMayNeedWhatADistantTimerRemoves(t *testing.T) {
	s := expiring()
	s.Eventually = failIf(func(s *state) bool { return s.Count == 0 })
	storetest.Simulate(t, s)
}

func TestATimerWithAFixedRateNeedNotCatchUpOnAYear(t *testing.T) {
	testutil.Slow(t)
	s := counter()
	s.Apply = func(s *state, c command) (int, error) {
		if s.Value == 0 {
			s.Value = int(c.Now.Unix())
		}
		if c.N < 0 {
			s.Count++
		}
		s.Timers.Set("tick", time.Unix(int64(s.Value+s.Count), 0), command{N: -1})
		return 0, nil
	}
	s.Invariant = failIf(func(s *state) bool { return s.Count > 5000 })
	storetest.Simulate(t, s)
}
