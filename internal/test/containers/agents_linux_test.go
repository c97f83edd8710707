package containers

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// The tests in this file run jobs in an image, under the Docker containerizer of a real Mesos.

const (
	image = "localhost/job:1"
	// appInImage is where testdata/image.sh puts the application.
	appInImage = "local:///opt/spark/app.jar"
)

// The driver and its executor run in the image, first with its user and its jar, and then with an uploaded jar as the manual advises.
func TestRealSparkRunsInAnImage(t *testing.T) {
	withAgents(t, func() {
		spark := buildSparkImage(t)
		startCluster(t, realmesos.AgentOptions{Env: dockerAt(t, daemonSocket())})
		for user, args := range map[string][]string{
			"spark": {appInImage},
			"0":     {"--conf", "spark.mesos.executor.docker.parameters=user=0", "--upload", spark.AppJar()},
		} {
			id := submitSpark(t, args...)
			awaitEnd(t, id, "FINISHED")
			assert.Contains(t, run(t, cli, "logs", id), "Pi is roughly 3.14")

			containers := strings.Fields(run(t, "docker", "ps", "--all", "--quiet"))
			assert.Equal(t, "the number of containers", len(containers), 2)
			for _, name := range containers {
				got := run(t, "docker", "container", "inspect", "--format={{.Config.Image}} as {{.Config.User}}", name)
				assert.Equal(t, "the container "+name, got, image+" as "+user)
				run(t, "docker", "wait", name)
				run(t, "docker", "rm", name)
			}
		}
	})
}

// Docker signals only the first process of a container. That must reach the driver with the default settings, which have
// neither a grace period nor the plug-in.
func TestRealDriverInAnImageGetsSIGTERM(t *testing.T) {
	withAgents(t, func() {
		run(t, "./image.sh", image)
		startCluster(t, realmesos.AgentOptions{Env: dockerAt(t, daemonSocket())})
		// A script replaces spark-submit, because on a busy machine a JVM may not react before SIGKILL follows.
		const script = "#!/bin/sh\ntrap 'echo got SIGTERM; exit' TERM\necho started\nsleep 600 &\nwait\n"
		assert.NoError(t, os.Mkdir("bin", 0o755))
		assert.NoError(t, os.WriteFile("bin/spark-submit", []byte(script), 0o755))
		id := submit(t, "--conf", "spark.mesos.executor.docker.volumes="+assert.Must(filepath.Abs("bin"))+":/opt/spark/bin:ro",
			"--class", sparkfixture.MainClass, appInImage)
		testutil.WaitUntil(t, "the driver's output", func() bool {
			out, _ := fixture.Command(t.Context(), cli, "logs", id).Output() // fails until there is a sandbox
			return strings.Contains(string(out), "started")
		})
		run(t, cli, "kill", id)
		awaitEnd(t, id, "KILLED")
		assert.Contains(t, run(t, cli, "logs", id), "got SIGTERM")
	})
}

// Only its owner can read a sandbox, and the image has another user. Spark itself then only says that it cannot load the class.
func TestRealJarThatTheImageCannotReadIsTheReason(t *testing.T) {
	withAgents(t, func() {
		spark := buildSparkImage(t)
		startCluster(t, realmesos.AgentOptions{Env: dockerAt(t, daemonSocket())})
		for _, id := range []string{
			submit(t, "--class", sparkfixture.MainClass, "--upload", spark.AppJar()),
			submitSpark(t, "--upload", spark.AppJar()),
		} {
			reason := awaitFailure(t, id)
			assert.NotContains(t, reason, "Failed to load class")
			assert.Contains(t, reason, "cannot read", "spark.mesos.executor.docker.parameters")
		}
		// This driver cannot read its sandbox either, but needs nothing from it.
		assert.Contains(t, awaitFailure(t, submit(t, "--class", "Misspelled", appInImage)), "Failed to load class Misspelled")
	})
}

// Each launch on the broken agent fails at once and frees its room, so that this agent is offered the whole queue.
func TestRealAgentWithoutADockerDaemonFailsNoDriver(t *testing.T) {
	withAgents(t, func() {
		run(t, "./image.sh", image)
		// An agent does not start without its daemon, so this one loses it afterward.
		const link = "/run/second-docker.sock"
		assert.NoError(t, os.Symlink(daemonSocket(), link))
		const room, broken = "cpus:2;mem:4096", "127.0.0.2"
		startCluster(t,
			realmesos.AgentOptions{Resources: room, Env: dockerAt(t, daemonSocket())},
			realmesos.AgentOptions{Resources: room, Env: dockerAt(t, link), Hostname: broken})
		assert.NoError(t, os.Remove(link))

		ids := make([]string, 20)
		for i := range ids {
			ids[i] = submit(t, "--command", "sleep 2")
		}
		var attempts []api.Attempt
		for _, id := range ids {
			attempts = append(attempts, awaitEnd(t, id, "FINISHED").Attempts...)
		}
		assert.Equal(t, "the number of containers", len(strings.Fields(run(t, "docker", "ps", "--all", "--quiet"))), len(ids))
		if !slices.ContainsFunc(attempts, func(a api.Attempt) bool { return a.AgentHost == broken }) {
			t.Errorf("the attempts: got %+v, want some on the broken agent", attempts)
		}
	})
}

// withAgents is withDocker with the program and image.sh in the test's directory, and with Mesos and Spark in the cache.
func withAgents(t *testing.T, test func()) {
	t.Helper()
	withDocker(t, func(root, dir string) {
		fixture.Require(t, func() (*realmesos.Programs, error) { return realmesos.Build(t.Context()) })
		sparkfixture.Require(t)
		buildStatic(t, root, "./cmd/ha-dispatcher", filepath.Join(dir, cli))
		run(t, "cp", "testdata/image.sh", dir)
	}, test)
}

func buildSparkImage(t *testing.T) *sparkfixture.Spark {
	t.Helper()
	spark := sparkfixture.Require(t)
	run(t, "./image.sh", image, spark.Home(), spark.AppJar())
	return spark
}

// daemonSocket returns the socket of the test's own daemon.
func daemonSocket() string { return strings.TrimPrefix(os.Getenv("DOCKER_HOST"), "unix://") }

// dockerAt returns the environment of an agent that expects its daemon at socket.
func dockerAt(t *testing.T, socket string) []string {
	t.Helper()
	client, err := exec.LookPath("docker")
	assert.NoError(t, err)
	return realmesos.DockerEnv(client, socket)
}

// startCluster starts a real Mesos with these agents, and three nodes at which it points the client.
func startCluster(t *testing.T, agents ...realmesos.AgentOptions) {
	t.Helper()
	startNodesOn(t, realmesos.Require(t, realmesos.Options{Separate: true, PerAgent: agents}).URL())
}

// startNodesOn starts three nodes with these further flags, and points the client at them.
func startNodesOn(t *testing.T, mesosURL string, flags ...string) {
	t.Helper()
	cluster, err := devcluster.Start(t.Context(), devcluster.Options{
		Binary: assert.Must(filepath.Abs(cli)), DataDir: t.TempDir(), MesosURL: mesosURL, NodeArgs: append(flags, "--profile", "wan"),
		TokenFile: os.Getenv("HA_DISPATCHER_TOKEN_FILE"),
	})
	assert.NoError(t, err)
	t.Cleanup(cluster.Close)
	var servers []string
	for _, node := range cluster.Info().Nodes {
		servers = append(servers, node.REST)
	}
	t.Setenv("HA_DISPATCHER_SERVERS", strings.Join(servers, ","))
}

// submit submits a driver in the image, and returns its id.
func submit(t *testing.T, args ...string) string {
	t.Helper()
	return run(t, cli, append([]string{
		"submit", "--timeout=4m", "--conf", "spark.mesos.executor.docker.image=" + image,
		"--conf", "spark.mesos.appJar.local.resolution.mode=container",
	}, args...)...)
}

// submitSpark submits SparkPi with one executor, which it gets from the nodes.
func submitSpark(t *testing.T, args ...string) string {
	t.Helper()
	return submit(t, append([]string{
		"--class", sparkfixture.MainClass, "--conf", "spark.mesos.dispatcher.driverMaster=spark+mesos://",
		"--conf", "spark.executor.instances=1", "--conf", "spark.driver.host=127.0.0.1",
		"--env", "SPARK_LOCAL_IP=127.0.0.1", "--conf", "spark.executorEnv.SPARK_LOCAL_IP=127.0.0.1",
	}, args...)...)
}

func driver(t *testing.T, id string) (d api.Driver) {
	t.Helper()
	assert.NoError(t, json.Unmarshal([]byte(run(t, cli, "status", "--json", id)), &d))
	return d
}

// awaitEnd waits until a driver has ended, which must be in this state.
func awaitEnd(t *testing.T, id, state string) (d api.Driver) {
	t.Helper()
	testutil.WaitUntil(t, id+" to end", func() bool {
		d = driver(t, id)
		return d.FinishedAt != nil
	})
	assert.Equal(t, fmt.Sprintf("the state of %s (%s)", id, d.Reason), d.State, state)
	return d
}

// awaitFailure waits until a driver has failed and the nodes have read its output, and returns the reason.
func awaitFailure(t *testing.T, id string) string {
	t.Helper()
	awaitEnd(t, id, "FAILED")
	testutil.WaitUntil(t, "the cause of the failure of "+id, func() bool { return driver(t, id).Attempts[0].Failure != nil })
	return driver(t, id).Reason
}
