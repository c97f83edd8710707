package backend

import (
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

type notedLauncher struct {
	mu   sync.Mutex
	said []string
}

func (n *notedLauncher) SetAppID(id string)       { n.note("id " + id) }
func (n *notedLauncher) SetState(s LauncherState) { n.note(string(s)) }
func (n *notedLauncher) note(s string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.said = append(n.said, s)
}

func (n *notedLauncher) all() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.said)
}

func (n *notedLauncher) wait(t *testing.T, want ...string) {
	t.Helper()
	testutil.WaitUntil(t, "the launcher to be told", func() bool { return len(n.all()) >= len(want) })
	if got := n.all(); !slices.Equal(got, want) {
		t.Errorf("the launcher was told %q, want %q", got, want)
	}
}

func TestALauncherFollowsTheApplication(t *testing.T) {
	for end, stop := range map[string]func(*suite) error{
		"FINISHED": func(s *suite) error { return s.Stop(t.Context()) },
		"KILLED":   func(s *suite) error { return s.StopForLauncher(t.Context()) },
	} {
		launcher := new(notedLauncher)
		s := suiteWith(t, func(c *Config) { c.Launcher = launcher })
		states := []string{"SUBMITTED", "id " + s.ApplicationID(), "RUNNING"}
		launcher.wait(t, states...)
		s.mesos.Stream <- scheduler.EventDisconnected{Err: errors.New("the stream broke")}
		launcher.wait(t, append(states, "SUBMITTED")...)
		s.mesos.Stream <- scheduler.EventSubscribed{FrameworkID: s.ApplicationID(), MasterURL: "http://m:5050", Resubscribed: true}
		launcher.wait(t, append(states, "SUBMITTED", "RUNNING")...)
		s.do(stop(s))
		launcher.wait(t, append(states, "SUBMITTED", "RUNNING", end)...)
	}
}
