package e2e_test

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// run runs the program until it exits.
func run(t *testing.T, args ...string) (code int, output string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary(t), args...)
	cmd.Dir = t.TempDir()
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

// If something cannot work, the program exits at once, explains how to fix it,
// and returns an exit code for scripts: 2 for usage errors, 1 for all others.
func TestServeRefusesAnUnusableConfigurationAndSaysWhy(t *testing.T) {
	t.Parallel()
	used, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { used.Close() }) // the subtests run after this function returns
	_, port, _ := net.SplitHostPort(used.Addr().String())
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	serve := func(args ...string) []string {
		return append([]string{"serve", "--master", "mesos://127.0.0.1:1", "--port", "0", "--webui-port", "0"}, args...)
	}
	for name, c := range map[string]struct {
		args []string
		code int
		want string
	}{
		"no master":             {[]string{"serve"}, 2, "--master is required"},
		"another master":        {[]string{"serve", "--master", "spark://h:1"}, 2, "uri begins with mesos://"},
		"ZooKeeper":             {serve("--zk", "h:2181"), 2, "--peers"},
		"unknown flag":          {serve("--nodes", "3"), 2, "Unrecognized option: '--nodes'"},
		"peers without itself":  {serve("--node-id", "n9", "--peers", "n1=127.0.0.1:1"), 2, "does not list this node"},
		"malformed peers":       {serve("--peers", "n1"), 2, "id=host:port"},
		"malformed conf":        {serve("--conf", "spark.x"), 2, "KEY=VALUE"},
		"a bad number":          {serve("--conf", "spark.mesos.maxDrivers=many"), 1, "spark.mesos.maxDrivers"},
		"profile":               {serve("--profile", "moon"), 2, "moon"},
		"open to the world":     {serve("--raft-addr", "0.0.0.0:0"), 2, "--raft-cert"},
		"a REST port in use":    {append(serve(), "--port", port), 1, "port in use"},
		"a web port in use":     {append(serve(), "--webui-port", port), 1, "port in use"},
		"a raft port in use":    {serve("--raft-addr", "127.0.0.1:"+port), 1, "127.0.0.1:" + port},
		"data dir is a file":    {serve("--data-dir", file), 1, file},
		"no such properties":    {serve("--properties-file", "/no/such/file"), 1, "/no/such/file"},
		"unknown verb":          {[]string{"server"}, 2, "unknown command"},
		"mesos open to all":     {[]string{"mesos", "--host", "0.0.0.0"}, 2, "loopback"},
		"bench elsewhere":       {[]string{"bench", "--server", "http://192.0.2.1:7077"}, 2, "not on this machine"},
		"bench of what is dead": {[]string{"bench", "--server", "http://127.0.0.1:1", "--count", "1"}, 1, "no request succeeded"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			code, output := run(t, c.args...)
			if code != c.code || !strings.Contains(output, c.want) {
				t.Errorf("exit code %d, want %d and %q:\n%s", code, c.code, c.want, output)
			}
		})
	}
}
