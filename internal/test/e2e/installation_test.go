//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestTheInstallationGuideSetsUpThreeNodes(t *testing.T) {
	t.Parallel()
	subnet := loopbackSubnet()
	installThreeHosts(t, func(k int) (string, []string) { return fmt.Sprint(subnet, k+1), nil })
}

// Here, Mesos and the nodes have addresses that other machines could reach.
func TestRealHostsAreSetUpByTheInstallationGuide(t *testing.T) {
	t.Parallel()
	net := fixture.RequireNamespaceNetwork(t, 4)
	installThreeHosts(t, func(k int) (string, []string) { return net.Addr(k), net.Command(k) })
}

// installThreeHosts runs the commands of docs/installation.md as printed, with the built-in Mesos. The hosts
// h1, h2, h3 and m1 are addresses of this machine. Each has a directory for its files.
func installThreeHosts(t *testing.T, place func(k int) (addr string, before []string)) {
	page := "../../../docs/installation.md"
	dir := shortDir(t)
	hosts := map[string]int{"h1": 0, "h2": 1, "h3": 2, "m1": 3}
	names := regexp.MustCompile(`\b(h[123]|m1)\b`)
	// on prepares commands for a host; "" is the machine of the operator.
	on := func(ctx context.Context, host, commands string) *exec.Cmd {
		var before []string
		home := filepath.Join(dir, "operator")
		if host != "" {
			addr, prefix := place(hosts[host])
			before, home = prefix, filepath.Join(dir, addr)
			commands = strings.NewReplacer("/etc/", home+"/etc/", "/var/", home+"/var/").Replace(commands)
		}
		for _, usual := range []string{"etc", "var/lib"} {
			if err := os.MkdirAll(filepath.Join(home, usual), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		commands = names.ReplaceAllStringFunc(commands, func(name string) string {
			addr, _ := place(hosts[name])
			return addr
		})
		cmd := fixture.Command(ctx, "bash", "-euc", `scp() {
			local to="${*: -1}"; to="`+dir+`/${to%%:*}/${to#*:}"; mkdir -p "$to"; cp "${@:1:$#-1}" "$to"
		}
		`+commands)
		if len(before) > 0 {
			cmd = fixture.Command(ctx, before[0], append(before[1:], cmd.Args...)...)
		}
		cmd.Dir, cmd.Env = home, append(os.Environ(), "PATH="+filepath.Dir(binary(t))+":"+os.Getenv("PATH"))
		return cmd
	}
	run := func(commands string) string {
		t.Helper()
		out, err := on(t.Context(), "", commands).CombinedOutput()
		if err != nil {
			t.Fatalf("commands failed with %v:\n%s\noutput:\n%s", err, commands, out)
		}
		return string(out)
	}
	var logs []*testutil.LogBuffer
	// serve runs a command without end.
	serve := func(host, commands string) {
		t.Helper()
		cmd, log := on(context.WithoutCancel(t.Context()), host, commands), new(testutil.LogBuffer)
		logs = append(logs, log)
		cmd.Stdout, cmd.Stderr = log, log
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM)
			if err := cmd.Wait(); err != nil {
				t.Errorf("the node on %s: ended with the error %v, want none; its log:\n%s", host, err, log)
			} else if t.Failed() {
				t.Errorf("the test has failed; the log of the node on %s:\n%s", host, log)
			}
		})
	}
	for _, begin := range []string{"ha-dispatcher tls create", "test -s certs/mesos-secret"} {
		commands := block(t, page, begin)
		run(commands)
		for _, line := range strings.Split(commands, "\n") {
			if strings.Contains(line, "# likewise for") {
				run(strings.NewReplacer("n1", "n2", "h1", "h2").Replace(line))
				run(strings.NewReplacer("n1", "n3", "h1", "h3").Replace(line))
			}
		}
	}
	serve("m1", "exec "+block(t, page, "ha-dispatcher mesos "))
	conf := regexp.MustCompile("(?m)^master = .*\n").ReplaceAllLiteralString(block(t, page, "node-id = n1\n"), block(t, page, "master = mesos://m1:5050\n"))
	for _, k := range []string{"1", "2", "3"} {
		own := strings.NewReplacer("node-id = n1", "node-id = n"+k, "host = h1", "host = h"+k).Replace(conf)
		serve("h"+k, "cat > /etc/ha-dispatcher/ha-dispatcher.conf <<'EOF'\n"+own+"EOF\n"+
			strings.Replace(block(t, page, "ha-dispatcher config check"), "ha-dispatcher serve", "exec ha-dispatcher serve", 1))
	}
	ask := block(t, page, "export HA_DISPATCHER_SERVERS")
	eventually(t, "the cluster to be well", func() string {
		for _, log := range logs {
			if log.Contains("Error: ") {
				t.Fatal("a node or Mesos has ended")
			}
		}
		if out, err := on(t.Context(), "", ask).CombinedOutput(); err != nil {
			return string(out)
		}
		return ""
	})
	if out := run(ask + block(t, page, "ha-dispatcher submit ")); !strings.Contains(out, "\nhello from ") {
		t.Errorf("want 'hello from' in the first driver's output, got:\n%s", out)
	}
}
