package node

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestATaskUserThatWouldNotProtectTheNodeIsRefused(t *testing.T) {
	for _, test := range []struct{ user, hold, want string }{
		{"jobs", "10", "<nil>"}, {"jobs", "9", "finish the upgrade"}, {"service", "10", "the node's own"}, {"root", "10", "other than root"},
		{"", "10", "the name of"}, {"1000", "10", "the name of"}, {"jobs:jobs", "10", "the name of"},
	} {
		c := Config{User: "service", Master: "mesos://127.0.0.1:5050", Logger: slog.New(slog.DiscardHandler)}
		c.Spark = sparkconf.New(map[string]string{sparkconf.TaskUser.Name: test.user, sparkconf.HoldCommandSet.Name: test.hold})
		if _, err := c.dispatcherConfig(); !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%+v: got %v", test, err)
		}
	}
}

func TestFairSharesAreRefusedUnderAHold(t *testing.T) {
	for hold, want := range map[string]string{"10": "finish the upgrade", "11": "<nil>"} {
		c := Config{User: "service", Master: "mesos://127.0.0.1:5050", Logger: slog.New(slog.DiscardHandler)}
		c.Spark = sparkconf.New(map[string]string{sparkconf.FairShares.Name: "true", sparkconf.HoldCommandSet.Name: hold})
		if _, err := c.dispatcherConfig(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("with the hold %s: got %v, want %q", hold, err, want)
		}
	}
}

func TestClientCertificatesAreEnoughAuthenticationForAQueuesUser(t *testing.T) {
	c := Config{User: "service", Spark: sparkconf.New(map[string]string{sparkconf.TaskUser.Name: "jobs"})}
	assert.ErrorContains(t, c.checkQueueUser("finance"), "without authentication")
	c.REST.TLS.ClientCAFile = "ca.pem"
	assert.NoError(t, c.checkQueueUser("finance"))
}
