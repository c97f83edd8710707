package apphost

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestApplicationsWhoseExecutorsCannotStartAreRefused(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.TaskExecutor = []byte("jar") })
	for i, c := range []struct {
		size    int
		props   []string
		refused bool
	}{
		{55_000, nil, false},
		{70_000, nil, true}, // the command executor has it twice
		{70_000, []string{"spark.mesos.coarse", "false"}, false},
		{130_000, []string{"spark.mesos.coarse", "false"}, true},
		{130_000, []string{"spark.mesos.containerizer", "docker", "spark.mesos.executor.docker.image", "i"}, false},
	} {
		a := app(fmt.Sprint("a", i), append(c.props, "spark.executorEnv.BIG", strings.Repeat("x", c.size))...)
		_, _, err := f.Register(t.Context(), a, propose.Request{})
		var invalid *InvalidError
		if (err != nil) != c.refused {
			t.Fatalf("%d bytes with %q: got the error %v, want a refusal: %t", c.size, c.props, err, c.refused)
		}
		if !c.refused {
			continue
		}
		if !errors.As(err, &invalid) {
			t.Fatalf("%d bytes with %q: got the error %v, want an InvalidError", c.size, c.props, err)
		}
		if want := "the variable BIG takes"; !strings.Contains(invalid.Message, want) {
			t.Errorf("%d bytes with %q: got the message %q, want %q in it", c.size, c.props, invalid.Message, want)
		}
	}
}

func TestNamesOfUsersAndHostsHaveNoSeparators(t *testing.T) {
	for _, user := range []string{"a:b", "a/b"} {
		a := app("a")
		a.User = user
		assert.ErrorContains(t, checkApplication(&a), "'user' must not contain")
	}
	for _, host := range []string{`a\b`, "a\x7f"} {
		assert.ErrorContains(t, checkHostTasks(map[string]int{host: 1}), "not a host name")
	}
	assert.NoError(t, checkHostTasks(map[string]int{"h": fsm.Unlimited}))
	assert.ErrorContains(t, checkHostTasks(map[string]int{"h": fsm.Unlimited + 1}), "number of tasks")
}
