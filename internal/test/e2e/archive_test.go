package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/classdata"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// With the first driver, an archive of Spark's classes is written. The next driver and its executors load classes from it,
// and start without it if it is damaged. The test runs alone, because others write archives to the same directory.
func TestRealSparkStartsFromAnArchiveOfItsClasses(t *testing.T) {
	spark := sparkfixture.Require4(t)
	_, info, _ := startDev(t)
	home := filepath.Join(t.TempDir(), "spark") // archives belong to a path
	if err := os.Symlink(spark.Home(), home); err != nil {
		t.Fatal(err)
	}
	dir, err := classdata.Dir()
	if err != nil {
		t.Fatal(err)
	}
	unverified := func() []string {
		all, _ := filepath.Glob(filepath.Join(dir, "*-new.*")) // the pattern is valid
		return all
	}
	before := unverified()
	// written returns a complete archive that was not there before.
	written := func() string {
		for _, path := range unverified() {
			content, err := os.ReadFile(path)
			if err == nil && len(content) > 0 && content[0] != 0 && !slices.Contains(before, path) {
				return path
			}
		}
		return ""
	}
	// Writing an archive is attempted once an hour. In this time zone, the hour has just begun.
	zone := fmt.Sprintf("TZ=GMT+00:%02d", time.Now().UTC().Minute())
	// run returns how many classes of Spark came from an archive, in the driver and in an executor.
	run := func() (driver, executor int) {
		t.Helper()
		dir := t.TempDir()
		cmd := fixture.Command(t.Context(), binary(t), "spark", "--server", address(info.Nodes[0].REST), filepath.Join(home, "bin", "spark-submit"),
			"--conf", "spark.driver.host=127.0.0.1", "--conf", "spark.executor.instances=1", "--conf", "spark.executor.memory=600m", "--conf", "spark.ui.enabled=false",
			"--conf", "spark.executorEnv.JAVA_HOME="+spark.JavaHome(), "--conf", "spark.executorEnv.SPARK_LOCAL_IP=127.0.0.1",
			"--conf", "spark.executorEnv."+zone,
			"--conf", "spark.driver.extraJavaOptions=-Xlog:class+load:file="+dir+"/driver", "--conf", "spark.executor.extraJavaOptions=-Xlog:class+load:file="+dir+"/executor",
			"--class", sparkfixture.MainClass, spark.AppJar(), "2", "0.1")
		cmd.Env = append(spark.Env(), "SPARK_HOME="+home, zone)
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "Pi is roughly") {
			t.Fatalf("want SparkPi to succeed and print its result, got error %v and output:\n%s", err, out)
		}
		count := func(file string) (n int) {
			log, err := os.ReadFile(filepath.Join(dir, file))
			if err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(string(log)) {
				if strings.Contains(line, " org.apache.spark.") && strings.Contains(line, "shared objects file (top)") {
					n++
				}
			}
			return n
		}
		return count("driver"), count("executor")
	}
	if driver, executor := run(); driver != 0 || executor != 0 {
		t.Errorf("the first driver loaded %d classes from an archive, its executor %d", driver, executor)
	}
	var archive string
	for archive = written(); archive == ""; archive = written() { // a whole Spark job in the background
		time.Sleep(time.Second)
	}
	name, _, _ := strings.Cut(archive, "-new.")
	defer func() {
		all, _ := filepath.Glob(name + "*")
		for _, path := range all {
			os.RemoveAll(path)
		}
	}()
	if driver, executor := run(); driver < 500 || executor < 500 {
		t.Errorf("the next driver loaded %d classes from the archive, its executor %d", driver, executor)
	}
	verified, _ := filepath.Glob(name + ".*")
	if len(verified) != 1 {
		t.Fatalf("files matching %s.* = %q, want one", name, verified)
	}
	archive = verified[0]
	if err := os.Chmod(archive, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(archive, 1<<20); err != nil {
		t.Fatal(err)
	}
	if driver, executor := run(); driver != 0 || executor != 0 {
		t.Errorf("%d and %d classes came from a damaged archive", driver, executor)
	}
}
