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
	for _, test := range []struct{ user, want string }{
		{"jobs", "<nil>"}, {"service", "the node's own"}, {"root", "other than root"},
		{"", "the name of"}, {"1000", "the name of"}, {"jobs:jobs", "the name of"},
	} {
		c := Config{User: "service", Master: "mesos://127.0.0.1:5050", Logger: slog.New(slog.DiscardHandler)}
		c.Spark = sparkconf.New(map[string]string{sparkconf.TaskUser.Name: test.user})
		if _, err := c.dispatcherConfig(); !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%+v: got %v", test, err)
		}
	}
}

func TestClientCertificatesAreEnoughAuthenticationForAQueuesUser(t *testing.T) {
	c := Config{User: "service", Spark: sparkconf.New(map[string]string{sparkconf.TaskUser.Name: "jobs"})}
	assert.ErrorContains(t, c.checkQueueUser("finance"), "without authentication")
	c.REST.TLS.ClientCAFile = "ca.pem"
	assert.NoError(t, c.checkQueueUser("finance"))
}
