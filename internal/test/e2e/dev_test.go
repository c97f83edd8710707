package e2e_test

import (
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// However dev ends, no node, Mesos or driver is left running.
func TestDevLeavesNothingRunning(t *testing.T) {
	t.Parallel()
	for name, sig := range map[string]syscall.Signal{"stopped": syscall.SIGTERM, "interrupted": syscall.SIGINT, "killed": syscall.SIGKILL} {
		t.Run(name, func(t *testing.T) {
			cmd, info, dir := startDev(t)
			if info.Mesos.PID == 0 {
				t.Fatalf("the process of Mesos in dev.json: got none in %+v, want one", info)
			}
			assert.Equal(t, "the number of nodes in dev.json", len(info.Nodes), 3)
			u := newUser(t)
			j := newJournal(dir)
			if _, _, err := u.submit(t.Context(), info.Nodes[1].REST, j.runs("long", "300"), ""); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the driver to run", func() string {
				raw, err := os.ReadFile(j.path)
				if err != nil || !strings.Contains(string(raw), "start long") {
					return "it has not started"
				}
				return ""
			})
			if err := cmd.Process.Signal(sig); err != nil {
				t.Fatal(err)
			}
			if err := cmd.Wait(); (err == nil) != (sig != syscall.SIGKILL) {
				t.Errorf("dev ended with %v", err)
			}
			nothingLeft(t, dir)
			checkLogs(t, filepath.Join(dir, "log"))
		})
	}
}

// The command that dev prints after the end of a node starts the node again.
func TestDevStartsAKilledNodeAgain(t *testing.T) {
	t.Parallel()
	cmd, info, dir := startDev(t)
	written := cmd.Stderr.(*testutil.LogBuffer)
	if err := syscall.Kill(info.Nodes[1].PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	var again string
	eventually(t, "dev to say what to do", func() string {
		_, again, _ = strings.Cut(written.String(), "to start it again, run: ")
		if !strings.HasSuffix(again, "\n") {
			return written.String()
		}
		return ""
	})
	for range 2 { // the second time, all nodes run
		if out, err := exec.Command("sh", "-c", again).CombinedOutput(); err != nil {
			t.Fatalf("the restart command %q failed: %v\n%s", again, err, out)
		}
		eventually(t, "the node to be back", func() string {
			raw, err := os.ReadFile(filepath.Join(dir, "dev.json"))
			if err != nil {
				return err.Error()
			}
			var now devcluster.Info
			if err := json.Unmarshal(raw, &now); err != nil || now.Nodes[1].PID == info.Nodes[1].PID {
				return "dev.json has the old process"
			}
			code, out := run(t, "cluster", "health", "--server", address(info.Nodes[1].REST))
			if code != 0 {
				return out
			}
			return ""
		})
	}
	if n := strings.Count(written.String(), "starts again"); n != 1 {
		t.Errorf("%d nodes were started again:\n%s", n, written)
	}
}

func TestDevRefusesTheDirectoryOfARunningOne(t *testing.T) {
	t.Parallel()
	_, _, dir := startDev(t)
	code, output := run(t, "dev", "--port", "0", "--webui-port", "0", "--data-dir", dir)
	assert.Equal(t, "the exit code", code, 1)
	assert.Contains(t, output, "another 'ha-dispatcher dev' is running")
	_, err := os.Stat(filepath.Join(dir, "dev.json"))
	assert.NoError(t, err)
}

// If a port is in use, the start fails, even if the program on that port is a
// cluster that responds.
func TestDevReportsAPortInUse(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{Nodes: 1})
	_, port, err := net.SplitHostPort(address(c.rest(0)))
	if err != nil {
		t.Fatal(err)
	}
	dir := shortDir(t)
	code, output := run(t, "dev", "--nodes", "1", "--port", port, "--webui-port", "0", "--data-dir", dir)
	if code != 1 {
		t.Fatalf("the exit code: got %d, want 1:\n%s", code, output)
	}
	assert.Contains(t, output, "another port with --port\n")
	assert.NotContains(t, output, "ready\n")
	nothingLeft(t, dir)
}

// The first commands of a new user: only PATH points to Spark, and there is no
// libmesos.
func TestRealSparkSubmitRunsAJobOnADevCluster(t *testing.T) {
	spark := sparkfixture.Require(t)
	t.Setenv("PATH", filepath.Dir(spark.SubmitPath())+":"+os.Getenv("PATH"))
	_, info, _ := startDev(t)
	submitPi(t, spark, info.Nodes[0].REST)
}

// A driver registers its application with the secret that it was launched with. Only
// spark-submit's network is let in without a token, and only to submit.
func TestRealDriverNeedsNoTokenFile(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	c := start(t, devcluster.Options{
		NodeArgs: append(withTokens(t), "--trust-from", "127.0.0.1/32"),
		Conf:     []string{"spark.home=" + spark.Home()},
	})
	c.ready(t)
	submitPi(t, spark, c.rest(0))
	for i := range c.nodes() {
		if found := regexp.MustCompile(`app_[\w-]{43}|driver_driver-`).FindString(c.log(t, i)); found != "" {
			t.Errorf("node %d has logged the secret %s", i, found)
		}
	}
}

// submitPi runs a driver in cluster mode that gets its executors from the nodes.
func submitPi(t *testing.T, spark *sparkfixture.Spark, node string) {
	t.Helper()
	out, err := spark.Submit(t.Context(), "--master", "mesos://"+address(node), "--deploy-mode", "cluster",
		"--conf", "spark.master.rest.enabled=true", "--class", sparkfixture.MainClass, spark.AppJar(), "4", "0.1")
	id := regexp.MustCompile(`driver-\d{14}-\d+`).FindString(out)
	if err != nil || id == "" {
		t.Fatalf("want spark-submit to succeed and print a driver ID, got error %v and output:\n%s", err, out)
	}
	u := newUser(t)
	eventually(t, "the driver to finish", func() string {
		d, err := u.driver(t.Context(), node, id)
		switch {
		case err != nil:
			return err.Error()
		case d.State == "FINISHED":
			return ""
		}
		return d.State + " " + d.Reason
	})
	var list api.AppList
	if err := u.get(t.Context(), node+"/v1/apps", &list); err != nil {
		t.Fatal(err)
	}
	if apps := list.Applications; len(apps) != 1 {
		t.Errorf("the applications: got %+v, want one, through which the driver got its executors", apps)
	} else if !strings.HasSuffix(apps[0].ApplicationID, "-"+id) {
		t.Errorf("the application's ID: got %q, want it to end with -%s", apps[0].ApplicationID, id)
	} else if apps[0].StoppedAt == nil {
		t.Errorf("the application: got %+v, want it stopped, with no executors left behind", apps[0])
	}
}
