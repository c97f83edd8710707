package e2e_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// The recipe in applications.md runs as printed, except for its port and for where the agents have Spark.
func TestRealConnectServerOutlivesItsDriver(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require4(t)
	pythonPath := fixture.Require(t, func() (string, error) { return spark.ConnectPath(t.Context()) })
	_, connectPort, _ := strings.Cut(netutil.ReserveAddr(t), ":")
	resources := "cpus:8;mem:8192;disk:8192;ports:[" + connectPort + "-" + connectPort + "]"
	c := start(t, devcluster.Options{Nodes: 1, Agents: 1, Resources: resources})
	c.ready(t)
	dir := t.TempDir()
	settings := []string{"--name analytics --memory 700m --num-executors 1 --executor-memory 600m --conf spark.ui.enabled=false",
		"--conf spark.mesos.executor.home=" + spark.Home(), "--conf spark.connect.grpc.binding.address=127.0.0.1"}
	for _, variable := range []string{"JAVA_HOME=" + spark.JavaHome(), "SPARK_LOCAL_IP=127.0.0.1"} {
		settings = append(settings, "--conf spark.mesos.driverEnv."+variable, "--conf spark.executorEnv."+variable)
	}
	here := strings.NewReplacer("--name analytics", strings.Join(settings, " "), "31002", connectPort)
	printed := func(text string) string {
		all := blocks(t, "../../../docs/applications.md")
		return here.Replace(all[slices.IndexFunc(all, func(block string) bool { return strings.Contains(block, text) })])
	}
	run := func(script string) string {
		ctx, cancel := context.WithTimeout(t.Context(), 3*waitTimeout)
		defer cancel()
		cmd := fixture.Command(ctx, "bash", "-euc", script)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "HA_DISPATCHER_SERVERS="+c.rest(0), "PYTHONPATH="+pythonPath,
			"PATH="+filepath.Dir(binary(t))+":"+os.Getenv("PATH"))
		out, _ := cmd.CombinedOutput() // each caller checks the output
		return string(out)
	}

	assert.Contains(t, run(printed("connect.token ||")), "driver-")
	client := printed("SPARK_REMOTE")
	assert.Contains(t, run(client), "rows: 1000\n")
	assert.Contains(t, run(strings.Replace(client, "$(cat connect.token)", "wrong", 1)), "UNAUTHENTICATED")
	token := strings.TrimSpace(string(assert.Must(os.ReadFile(filepath.Join(dir, "connect.token")))))
	assert.NotContains(t, run("ha-dispatcher status --json analytics; ha-dispatcher logs analytics; ps axww"), token)

	run("kill -KILL $(lsof -t -iTCP:" + connectPort + " -sTCP:LISTEN)")
	assert.Contains(t, run(client), "rows: 1000\n")
	assert.Contains(t, run("ha-dispatcher status --json analytics"), `"attemptCount": 2`)

	assert.Contains(t, run("ha-dispatcher submit --name large --cores 999 --command true; ha-dispatcher address large"), "add --wait")
	assert.Contains(t, run("ha-dispatcher kill --wait analytics; ha-dispatcher address --wait analytics"), "no unfinished driver")
}
