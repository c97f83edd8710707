package containers

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// cli is the program outside the containers, which serves as the client and as Mesos.
const cli = "./ha-dispatcher"

// nodes has the ids of the nodes, which also name their containers and their directories in certs.
var nodes = []string{"n1", "n2", "n3"}

// hosts replaces the manual's host names with addresses on loopback. The network is private, so all ports keep their defaults.
var hosts = strings.NewReplacer("h1", "127.0.0.11", "h2", "127.0.0.12", "h3", "127.0.0.13", "m1:5050,m2:5050", "127.0.0.1:5050")

// Somebody follows "Containers" in docs/installation.md, runs a job, and replaces first the leader's container and then all.
func TestRealContainersRunAJobAndKeepItsRecord(t *testing.T) {
	withDocker(t, func(root, dir string) {
		binary, dist := filepath.Join(dir, cli), filepath.Join(dir, "dist")
		buildStatic(t, root, "./cmd/ha-dispatcher", binary)
		assert.NoError(t, os.Mkdir(dist, 0o755))
		run(t, filepath.Join(root, "tools/release/image.sh"), binary, runtime.GOARCH, dist)
		run(t, "cp", filepath.Join(root, "docs/installation.md"), dir)
	}, func() {
		run(t, "sh", "-ec", fromManual(t, "docker build"))
		configure(t)
		startMesos(t)
		startNodes(t, nodes...)
		awaitHealth(t)
		first := runJob(t, "first")

		var cluster api.Cluster
		assert.NoError(t, json.Unmarshal([]byte(run(t, cli, "cluster", "members", "--json")), &cluster))
		run(t, "docker", "kill", cluster.Leader)
		second := runJob(t, "second")
		run(t, "docker", "rm", "--volumes", cluster.Leader)
		startNodes(t, cluster.Leader)
		awaitHealth(t)
		checkRecords(t, first, second)

		// One node could have got the records from the others. Now they can only come from the volumes.
		stopAndRemove(t, nodes...)
		startNodes(t, nodes...)
		awaitHealth(t)
		checkRecords(t, first, second)
	})
}

// fromManual returns the first block of code in docs/installation.md that contains text.
func fromManual(t *testing.T, text string) string {
	t.Helper()
	for i, part := range strings.Split(string(assert.Must(os.ReadFile("installation.md"))), "```") {
		if i%2 == 1 && strings.Contains(part, text) {
			return part
		}
	}
	t.Fatalf("docs/installation.md has no block of code with %q", text)
	return ""
}

// configure creates the manual's certificates, token and configuration, and points the client at the nodes.
func configure(t *testing.T) {
	t.Helper()
	run(t, cli, strings.Fields(hosts.Replace("tls create n1=h1 n2=h2 n3=h3"))...)
	token := []byte("me:0123456789abcdef0123456789abcdef\n")
	assert.NoError(t, os.WriteFile("certs/tokens", token, 0o640))
	const secret = "fedcba9876543210\n" // the nodes run as another user than Mesos
	assert.NoError(t, os.WriteFile("mesos-credentials", []byte("spark "+secret), 0o600))
	_, login, _ := strings.Cut(fromManual(t, "spark.mesos.principal"), "5050\n")
	for i, id := range nodes {
		own := strings.NewReplacer("node-id = n1", "node-id = "+id, "host = h1", fmt.Sprintf("host = h%d", i+1))
		conf := hosts.Replace(own.Replace(fromManual(t, "node-id = n1"))) + login
		assert.NoError(t, os.WriteFile(filepath.Join("certs", id, "mesos-secret"), []byte(secret), 0o640))
		assert.NoError(t, os.WriteFile(filepath.Join("certs", id, "ha-dispatcher.conf"), []byte(conf), 0o640))
		assert.NoError(t, os.WriteFile(filepath.Join("certs", id, "tokens"), token, 0o640))
	}
	t.Setenv("HA_DISPATCHER_SERVERS", hosts.Replace("h1:7077,h2:7077,h3:7077"))
	t.Setenv("HA_DISPATCHER_CA", "certs/ca.pem")
	t.Setenv("HA_DISPATCHER_TOKEN_FILE", "certs/tokens")
}

// startMesos starts the embedded Mesos, whose agents trust the nodes' CA.
func startMesos(t *testing.T) {
	t.Helper()
	var output strings.Builder
	cmd := fixture.Command(t.Context(), cli, "mesos", "--credentials", "mesos-credentials", "--work-dir", t.TempDir())
	cmd.Env = append(os.Environ(), "SSL_CERT_FILE="+assert.Must(filepath.Abs("certs/ca.pem")))
	cmd.Stdout, cmd.Stderr = &output, &output
	assert.NoError(t, cmd.Start())
	t.Cleanup(func() {
		err := cmd.Wait()
		t.Logf("Mesos has ended (%v):\n%s", err, &output)
	})
}

// startNodes runs the manual's commands for each node. The nodes share one machine, so each gets its own name, directory
// and volume.
func startNodes(t *testing.T, ids ...string) {
	t.Helper()
	for _, id := range ids {
		own := strings.NewReplacer(
			"--name ha-dispatcher", "--name "+id,
			":/etc/ha-dispatcher", ":/etc/ha-dispatcher", // in the container
			"/etc/ha-dispatcher", `"$PWD"/certs/`+id,
			"ha-dispatcher-data:", id+"-data:",
		)
		run(t, "sh", "-ec", own.Replace(fromManual(t, "docker run")))
	}
}

// awaitHealth waits until `cluster health` reports what the manual promises.
func awaitHealth(t *testing.T) {
	t.Helper()
	var report []byte
	defer func() { t.Logf("cluster health: %s", report) }()
	testutil.WaitUntil(t, "a healthy cluster", func() bool {
		requireRunning(t, nodes...)
		var err error
		report, err = fixture.Command(t.Context(), cli, "cluster", "health").CombinedOutput()
		return err == nil && strings.Contains(string(report), "SUBSCRIBED, 3 of 3 voters healthy, can lose 1")
	})
}

// runJob runs a driver that prints an uploaded file, and returns the driver's id.
func runJob(t *testing.T, name string) string {
	t.Helper()
	file, content := name+".txt", "the input of the "+name+" job"
	assert.NoError(t, os.WriteFile(file, []byte(content), 0o644))
	id := run(t, cli, "submit", "--timeout=4m", "--name", name, "--upload", "--files", file, "--command", "cat "+file)
	run(t, cli, "status", "--timeout=4m", "--wait", id)
	assert.Equal(t, "the output of the "+name+" job", run(t, cli, "logs", id), content)
	return id
}

// checkRecords checks that the cluster knows the drivers as finished, and that each has run once.
func checkRecords(t *testing.T, ids ...string) {
	t.Helper()
	for _, id := range ids {
		var driver api.Driver
		assert.NoError(t, json.Unmarshal([]byte(run(t, cli, "status", "--json", id)), &driver))
		assert.Equal(t, "the state of "+id, driver.State, "FINISHED")
		assert.Equal(t, "the number of attempts of "+id, driver.AttemptCount, 1)
	}
}
