package query

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/namedrun"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

func TestOnlyThoseWhoMayChangeADriverFindItByAHiddenRunName(t *testing.T) {
	long := strings.Repeat("x", 300)
	for _, c := range []struct {
		name, stored, wanted string
		owner, reader        bool
	}{
		{"load", "load", "load", true, true},
		{"load", "load", "loa", false, false},
		{"load", "", "load", true, false}, // from before the upgrade
		{"load hunter2", "load " + redact.Mask, "load hunter2", true, false},
		{"load hunter2", "load " + redact.Mask, "load " + redact.Mask, true, true},
		{long + "1", wording.Truncate(long), long + "1", true, true},
		{long + "1", wording.Truncate(long), long + "2", false, true}, // a reader learns nothing about the end
	} {
		d := &fsm.Driver{User: "ann", NamedRun: &fsmpb.NamedRun{Key: namedrun.Key("ann", c.name), Name: c.stored}}
		for user, want := range map[string]bool{"ann": c.owner, "bob": c.reader} {
			q := DriverQuery{RunName: c.wanted, Caller: Caller{User: user, Role: fsm.RoleSubmit}}
			if got := q.Matches(nil, d); got != want {
				t.Errorf("%s finds the run %q as %q: got %t, want %t", user, c.name, c.wanted, got, want)
			}
		}
	}
}

func TestAUserFindsTheirRunAfterAnOperatorHasResubmittedIt(t *testing.T) {
	d := &fsm.Driver{User: "operator", NamedRun: &fsmpb.NamedRun{Key: namedrun.Key("ann", "load hunter2"), Name: "load " + redact.Mask}}
	for user, want := range map[string]bool{"ann": true, "bob": false} {
		q := DriverQuery{RunName: "load hunter2", Caller: Caller{User: user, Role: fsm.RoleSubmit}}
		assert.Equal(t, "whether "+user+" finds the driver", q.Matches(nil, d), want)
		q.Caller.Role = fsm.RoleRead
		assert.Equal(t, "whether "+user+" finds the driver with a token that only reads", q.Matches(nil, d), false)
	}
}
