package e2e_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// dataJob compiles testdata/DataJob.java for a version of Spark, and returns its jar.
func dataJob(t *testing.T, spark *sparkfixture.Spark) string {
	t.Helper()
	classes := t.TempDir()
	jar, bin := filepath.Join(t.TempDir(), "job.jar"), filepath.Join(spark.JavaHome(), "bin")
	services := filepath.Join(classes, "META-INF", "services")
	if err := os.MkdirAll(services, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(services, "org.apache.spark.security.HadoopDelegationTokenProvider"), []byte("hadispatcher.DataJob$Provider\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"javac", "--release", "17", "-nowarn", "-proc:none", "-cp", filepath.Join(spark.Home(), "jars", "*"), "-d", classes, "testdata/DataJob.java"},
		{"jar", "--create", "--file", jar, "-C", classes, "."},
	} {
		if out, err := exec.Command(filepath.Join(bin, args[0]), args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%q failed: %v\n%s", args, err, out)
		}
	}
	return jar
}

func TestRealSpark3KeepsItsDataAndItsCredentials(t *testing.T) {
	t.Parallel()
	keepData(t, sparkfixture.Require(t))
}

func TestRealSpark4KeepsItsDataAndItsCredentials(t *testing.T) {
	t.Parallel()
	keepData(t, sparkfixture.Require4(t))
}

// A job with the settings of docs/shuffle.md gets its executors where its data is. One is killed, and
// the next stage reads its shuffle files all the same. When the application ends, nothing is left of it.
// Meanwhile, executors always have a valid delegation token, although their driver has only a keytab.
func keepData(t *testing.T, spark *sparkfixture.Spark) {
	t.Helper()
	k := requireKerberos(t)
	work := shortDir(t)
	mesos := localmesos.ForTest(t, localmesos.Options{
		Agents: 2, Resources: agentResources, WorkDir: work, AgentOptions: []localmesos.AgentOptions{{Hostname: "127.0.0.2"}, {Hostname: "127.0.0.1"}},
	})
	c := start(t, devcluster.Options{MesosURL: mesos.URL()})
	c.ready(t)
	service := startShuffleService(t)
	options := "-Djava.security.krb5.conf=" + k.config
	dir := t.TempDir()
	job := runSpark(t, c, spark, dir, append(documentedSettings(t, service.port),
		"spark.dynamicAllocation.maxExecutors=2", "spark.storage.blockManagerHeartbeatTimeoutMs=20s", "spark.network.timeoutInterval=10s",
		"spark.driver.extraJavaOptions="+options+" -Djava.io.tmpdir="+t.TempDir(), "spark.executor.extraJavaOptions=-XX:TieredStopAtLevel=1 "+options,
		"spark.driver.extraClassPath="+k.hadoop, "spark.kerberos.principal="+k.principal, "spark.kerberos.keytab="+k.keytab,
	), "--class", "hadispatcher.DataJob", dataJob(t, spark), dir, "127.0.0.1")

	c.application(t, "its registration", func(*api.AppStatus) bool { return true })
	app := c.application(t, "two executors", func(a *api.AppStatus) bool { return a.Running == 2 })
	job.wrote("read-1")
	var list api.AppExecutors
	if err := newUser(t).get(t.Context(), c.rest(0)+"/v1/apps/"+app.ID+"/executors", &list); err != nil {
		t.Fatal(err)
	}
	for _, e := range list.Executors {
		if e.Host != "127.0.0.1" {
			t.Errorf("executor %s runs on %s, without data", e.ID, e.Host)
		}
	}
	if left := blockManagers(t, work); len(left) > 0 {
		t.Error("shuffle files are in a sandbox:", left)
	}
	for _, pid := range c.executors(t) {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		break
	}
	c.application(t, "the end of an executor", func(a *api.AppStatus) bool { return a.Running == 1 })
	if err := os.Remove(filepath.Join(dir, "done-0")); err != nil {
		t.Fatal(err)
	}
	job.note("again")
	job.wrote("read-2")
	if _, err := os.Stat(filepath.Join(dir, "done-0")); err == nil {
		t.Error("a task ran again, because its output was missing")
	}
	code, output := job.ended()
	if code != 0 {
		t.Errorf("the exit code: got %d, want 0:\n%s", code, output)
	} else if n := strings.Count(output, "values 6"); n != 2 {
		t.Errorf("\"values 6\" in the output: got it %d times, want 2:\n%s", n, output)
	}
	if !regexp.MustCompile(`tokens \[(ann@HA\.TEST#\d+ ann@HA\.TEST#\d+(, )?){2}\]`).MatchString(output) {
		t.Errorf("no tokens, or no new ones:\n%s", output)
	}
	eventually(t, "the files of the application to be deleted", func() string {
		left, err := filepath.Glob("/tmp/spark-" + app.ApplicationID + "-*")
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(left, " ")
	})
}

// documentedSettings are those that docs/shuffle.md tells the users of the service to set.
func documentedSettings(t *testing.T, port string) (conf []string) {
	t.Helper()
	text, err := os.ReadFile("../../../docs/shuffle.md")
	if err != nil {
		t.Fatal(err)
	}
	_, after, _ := strings.Cut(string(text), "Configure applications as you would for Spark's service:\n\n```\n")
	settings, _, found := strings.Cut(after, "\n```")
	if !found {
		t.Fatal("docs/shuffle.md has no settings for applications")
	}
	for line := range strings.Lines(settings) {
		pair := strings.Fields(line)
		if pair[0] == "spark.shuffle.service.port" {
			pair[1] = port
		}
		conf = append(conf, strings.Join(pair, "="))
	}
	return conf
}

// blockManagers returns the directories below top that contain blocks.
func blockManagers(t *testing.T, top string) (dirs []string) {
	t.Helper()
	err := filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && strings.HasPrefix(entry.Name(), "blockmgr-") {
			dirs = append(dirs, path)
		}
		return nil // what has just gone is no problem
	})
	if err != nil {
		t.Fatal(err)
	}
	return dirs
}

// wrote waits for a file of the job.
func (p *pySpark) wrote(name string) {
	p.t.Helper()
	eventually(p.t, name, func() string {
		select {
		case <-p.end:
			p.t.Fatalf("the driver has ended:\n%s", &p.out)
		default:
		}
		if _, err := os.Stat(filepath.Join(p.dir, name)); err != nil {
			return err.Error()
		}
		return ""
	})
}
