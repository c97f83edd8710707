package query

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

func TestAnAttemptNamesTheFrameworkThatLaunchedIt(t *testing.T) {
	for registered, want := range map[string]string{"old-0000-driver-1-retry-2": "old-0000", "": "new-0000"} {
		if got := LaunchedBy(&fsm.Attempt{TaskID: "driver-1-retry-2", FrameworkID: registered}, "new-0000"); got != want {
			t.Errorf("%q: %s, not %s", registered, got, want)
		}
	}
}
