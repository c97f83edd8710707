package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// There are as many jobs as cores, and one of them is fine-grained. The leader dies while the first ones start.
func TestABurstOfRealSparkJobsFinishesOnARealMesos(t *testing.T) {
	const cores = 4
	spark := sparkfixture.Require(t)
	mesos := realmesos.Require(t, realmesos.Options{Agents: 2, Resources: fmt.Sprintf("cpus:%d;mem:8192;disk:8192;ports:[31000-31999]", cores/2)})
	c := start(t, devcluster.Options{MesosURL: mesos.URL(), Conf: []string{"spark.home=" + spark.Home()}})
	leader := c.ready(t)
	cl, err := client.New(client.Config{Servers: []string{c.rest((leader + 1) % 3)}, RetryFor: waitTimeout})
	assert.NoError(t, err)
	t.Cleanup(cl.Close)
	script := filepath.Join(shortDir(t), "job.py")
	assert.NoError(t,
		os.WriteFile(script,
			[]byte("from pyspark import SparkContext\nsc = SparkContext()\nassert sc.range(10, numSlices=2).count() == 10\nsc.stop()\n"), 0o644))

	var ids []string
	for i := range cores {
		const quick = "-XX:TieredStopAtLevel=1"
		properties := map[string]string{
			"spark.app.name": fmt.Sprint("job", i), "spark.ui.enabled": "false", "spark.mesos.coarse": fmt.Sprint(i != cores-1),
			"spark.driver.extraJavaOptions": quick, "spark.executor.extraJavaOptions": quick,
		}
		for name, value := range map[string]string{"JAVA_HOME": spark.JavaHome(), "SPARK_HOME": spark.Home(), "SPARK_LOCAL_IP": "127.0.0.1"} {
			properties["spark.mesos.driverEnv."+name], properties["spark.executorEnv."+name] = value, value
		}
		d, err := cl.Submit(t.Context(), api.CreateRequest{AppResource: script, SparkProperties: properties}, "")
		assert.NoError(t, err)
		ids = append(ids, d.SubmissionID)
	}
	eventually(t, "the last driver to wait for room for its executor", func() string {
		d, err := cl.Get(t.Context(), ids[cores-1])
		if err != nil || d.Waiting == nil || !strings.Contains(d.Waiting.Reason, "room for an executor") {
			return fmt.Sprint(d.State, d.Waiting, err)
		}
		return ""
	})
	assert.NoError(t, c.Kill(leader))
	for _, id := range ids {
		eventually(t, id, func() string {
			switch d, err := cl.Get(t.Context(), id); {
			case err != nil:
				return err.Error()
			case d.State == "FAILED":
				var output strings.Builder
				_ = cl.Logs(t.Context(), &output, id, client.LogOptions{})
				t.Fatalf("the driver has failed: %s\n%s", d.Reason, &output)
			case d.State != "FINISHED":
				return fmt.Sprint(d.State, d.Waiting)
			}
			return ""
		})
	}
}
