package e2e_test

import (
	"archive/zip"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

func writeFiles(t *testing.T, dir string, count int) {
	assert.NoError(t, os.MkdirAll(dir, 0o755))
	for i := range count {
		assert.NoError(t, os.WriteFile(filepath.Join(dir, fmt.Sprintf("%d.txt", i)), fmt.Append(nil, i%50, "\n"), 0o600))
	}
}

func TestAJobWithThousandsOfFilesRunsAndSaysWhatItCost(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{Nodes: 1})
	c.ready(t)
	writeFiles(t, filepath.Join(c.dir, "many"), 2000)
	out := c.shell(t, `echo 1 > many/münchen.txt; ha-dispatcher submit --upload --follow --name many --files 'many/*.txt' `+
		`--command 'echo found $(find . -name "*.txt" -exec cat {} + | wc -l) $(ls -A | grep -c "tar$")'`, true)
	if !strings.Contains(out, "found 2001 0") {
		t.Errorf("want 2001 files and no archive, got:\n%s", out)
	}
	c.awaitOutput(t, "ha-dispatcher status --cost many", `cost +[\d.]+ core-hours and [\d.]+ GiB-hours`)
	c.awaitOutput(t, "ha-dispatcher files list --names", `false +\d+\.txt`)
	out = c.shell(t, "ha-dispatcher status many; ha-dispatcher files list", true)
	if strings.Contains(out, "core-hours") || strings.Contains(out, "LOST  NAME") {
		t.Errorf("want neither the cost nor the names without their flags, got:\n%.2000s", out)
	}
	counted := regexp.MustCompile(`ha_dispatcher_queue_core_seconds_total\{queue="default"\} [\d.]*[1-9]`)
	eventually(t, "the queue's cost", func() string {
		if metrics := page(t, c.Info().Nodes[0].WebUI+"/metrics"); !counted.MatchString(metrics) {
			return "it is not counted"
		}
		return ""
	})
}

func TestAnUpdateNamesTheUploadsThatItKeeps(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{Nodes: 1})
	c.ready(t)
	out := c.shell(t, `mkdir etl; echo 1 > etl/__init__.py; echo 2 > main.py
ha-dispatcher schedule set s --cron @yearly -- --upload --py-files etl main.py
echo 3 > main.py; ha-dispatcher schedule update s --upload --resource main.py
echo 4 > util.py; ha-dispatcher schedule update s --upload --py-files util.py`, true)
	if !strings.Contains(out, "removed from the schedule: etl.zip\n") {
		t.Errorf("want the removed package to be named, got:\n%s", out)
	}
	if !strings.Contains(out, "kept from earlier uploads: etl.zip. ") {
		t.Errorf("want only the package to be named, got:\n%s", out)
	}
}

// The executor's JVM cannot start without the uploaded file of options. With more files, they come in a bundle.
func TestARealSparkJobFindsItsUploadsAsOnYARN(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		require func(fixture.TB) *sparkfixture.Spark
		files   int
	}{"3.5": {sparkfixture.Require, 1}, "4": {sparkfixture.Require4, 40}} {
		t.Run(name, func(t *testing.T) { runJobFromYARN(t, c.require(t), c.files) })
	}
}

const jobFromYARN = `
from pathlib import Path
from pyspark import SparkContext
def search() -> list[str]:
    return [str(path) for path in Path().rglob("0.txt")]
open("template", "a").write(" filled in")
sc = SparkContext()
loader = sc._jvm.java.lang.ClassLoader.getSystemClassLoader()
print("resources", [loader.getResource(n) is not None for n in ("application.conf", "only-in-zip.conf")])
print("driver", open("application.conf").read(), open("only-in-zip.conf").read())
print("executor", sc.parallelize([0], 1).map(lambda _: open("application.conf").read()).collect())
print("changed", sc.parallelize([0], 1).map(lambda _: open("template").read()).collect())
print("the executor finds", sc.parallelize([0], 1).flatMap(lambda _: search()).collect())
print("the driver finds", search())
sc.stop()
`

func runJobFromYARN(t *testing.T, spark *sparkfixture.Spark, files int) {
	m := realmesos.Require(t, realmesos.Options{Resources: agentResources, Env: []string{
		"JAVA_HOME=" + spark.JavaHome(), "SPARK_LOCAL_IP=127.0.0.1",
	}})
	c := start(t, devcluster.Options{Nodes: 1, MesosURL: m.URL(), Conf: []string{
		"spark.home=" + spark.Home(), "spark.mesos.dispatcher.driverMaster=spark+mesos://",
	}})
	c.ready(t)
	writeFiles(t, filepath.Join(c.dir, "many"), files)
	assert.NoError(t, os.WriteFile(filepath.Join(c.dir, "main.py"), []byte(jobFromYARN), 0o600))
	file := assert.Must(os.Create(filepath.Join(c.dir, "src.zip")))
	archive := zip.NewWriter(file)
	for _, name := range []string{"application.conf", "only-in-zip.conf", "münchen.csv"} {
		assert.Must(assert.Must(archive.Create(name)).Write([]byte("dev")))
	}
	assert.NoError(t, archive.Close())
	assert.NoError(t, file.Close())
	// Without SPARK_LOCAL_DIRS, Spark 3 keeps copies of its own in the driver's sandbox.
	out := c.shell(t, `printf prod > application.conf; printf a > template; echo -Dfound=true > jvm.options
ha-dispatcher submit --upload --follow --py-files src.zip --files 'application.conf,jvm.options,template,many/*.txt' \
  --driver-memory 512m --executor-memory 512m --conf spark.cores.max=1 --conf spark.driver.cores=0.5 --env "SPARK_LOCAL_DIRS=$PWD" \
  --conf spark.ui.enabled=false --conf spark.executor.extraJavaOptions=-XX:VMOptionsFile=jvm.options main.py`, true)
	for _, want := range []string{
		"resources [True, False]", "driver prod dev", "executor ['prod']", "changed ['a filled in']",
		"the driver finds ['0.txt']", "the executor finds ['0.txt']",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("want %q, got:\n%s", want, out)
		}
	}
}
