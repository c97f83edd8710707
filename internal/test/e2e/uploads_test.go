package e2e_test

import (
	"archive/zip"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	sparkjvm "github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// onALaptop runs commands in a directory that no other process can see.
func onALaptop(commands string) string {
	return "mkdir -p laptop; unshare --map-root-user --mount bash -euc " + mesosutil.ShellWord("mount -t tmpfs none laptop; cd laptop\n"+commands)
}

// The cluster has TLS and tokens, and has lost its leader. The agents trust its CA only after the first driver.
func TestTheReadmesJobRunsFromALaptopOnRealMesos(t *testing.T) {
	t.Parallel()
	spark, dir := sparkfixture.Require4(t), shortDir(t)
	trusted := filepath.Join(t.TempDir(), "trusted.pem")
	m := realmesos.Require(t, realmesos.Options{Agents: 2, Resources: agentResources, Env: []string{
		"SSL_CERT_FILE=" + trusted, "JAVA_HOME=" + spark.JavaHome(), "SPARK_LOCAL_IP=127.0.0.1",
	}})
	c := start(t, byTheDocuments(t, devcluster.Options{DataDir: dir, MesosURL: m.URL(), Conf: []string{
		"spark.home=" + spark.Home(), "spark.mesos.dispatcher.driverDefault.spark.cores.max=1",
	}}, "127.0.0.0/8"))
	assert.NoError(t, c.Kill(c.ready(t)))
	c.ready(t)
	out := c.shell(t, onALaptop("echo true > run; ha-dispatcher submit --upload --follow --files run --command ./run"), false)
	if !strings.Contains(out, "certificate") {
		t.Errorf("want an agent that doesn't trust the nodes to refuse their certificates, got:\n%s", out)
	}
	assert.NoError(t, os.WriteFile(trusted, assert.Must(os.ReadFile(c.ca)), 0o644))
	example := strings.ReplaceAll(block(t, "../../../docs/first-spark-job.md", "cat > main.py"), "bin/ha-dispatcher", "ha-dispatcher")
	if out := c.shell(t, onALaptop(example), true); !strings.Contains(out, "499500") {
		t.Errorf("want the sum 499500, got:\n%s", out)
	}
}

// The leader is killed while agents wait for other files. Some of them were about to fetch uploads from it.
func TestUploadsReachDriversThatLoseTheirNodeOnEachMesos(t *testing.T) {
	t.Parallel()
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		const drivers = 10
		var waiting atomic.Int32
		open := make(chan struct{})
		release := sync.OnceFunc(func() { close(open) })
		slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { waiting.Add(1); <-open }))
		defer slow.Close()
		defer release()
		c, u := start(t, opts), newUser(t)
		c.ready(t)
		c.shell(t, `mkdir -p job/env; cd job; echo packed > env/value; printf '#!/bin/sh\ncat env/value >> "$1"\n' > run`, true)
		var ids []string
		for i := range drivers {
			out := c.shell(t, fmt.Sprintf("cd job; ha-dispatcher submit --upload --files run --archives env#env --command './run %s/ran' "+
				"--conf spark.driver.cores=0.1 --conf spark.driver.memory=64m --conf spark.mesos.uris=%s/%d", c.dir, slow.URL, i), true)
			ids = append(ids, regexp.MustCompile(`driver-\d+-\d+`).FindString(out))
		}
		assert.NoError(t, os.RemoveAll(filepath.Join(c.dir, "job")))
		eventually(t, "the agents to fetch", func() string {
			if n := waiting.Load(); n < drivers {
				return fmt.Sprint(n, " do")
			}
			return ""
		})
		assert.NoError(t, c.Kill(c.ready(t)))
		release()
		for _, id := range ids {
			d := c.waitState(t, u, id, "FINISHED", "FAILED", "ERROR", "LOST")
			t.Logf("%s: %s after %d attempts", id, cmp.Or(d.Reason, d.State), len(d.Attempts))
		}
		if got, err := os.ReadFile(filepath.Join(c.dir, "ran")); string(got) != strings.Repeat("packed\n", drivers) {
			t.Errorf("the drivers wrote %q (%v), want one line from each of %d", got, err, drivers)
		}
	})
}

// Mesos logs the URLs that it fetches, and any user who is logged in can read a driver's stderr.
func TestAFetchURLIsValidOnlyForItsLaunchOnRealMesos(t *testing.T) {
	t.Parallel()
	open := make(chan struct{})
	release := sync.OnceFunc(func() { close(open) })
	slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-open }))
	defer slow.Close()
	defer release()
	m := realmesos.Require(t, realmesos.Options{Resources: agentResources})
	c := start(t, devcluster.Options{Nodes: 1, MesosURL: m.URL(), NodeArgs: withTokens(t)})
	c.asAnn(t, "printf own > own; printf other > other; ha-dispatcher submit --upload --follow --files other --command true")
	id := regexp.MustCompile(`driver-\d+-\d+`).FindString(
		c.asAnn(t, "ha-dispatcher submit --upload --files own --command 'sleep 1000' --conf spark.mesos.uris="+slow.URL+"/x"))
	agent := regexp.MustCompile(`"pid":"(slave\([^@"]*)@([^"]*)"`).FindStringSubmatch(page(t, m.URL()+"/slaves"))
	var token string
	eventually(t, "the agent to list the task", func() string {
		state := page(t, "http://"+agent[2]+"/"+agent[1]+"/state")
		if token = regexp.MustCompile(`fetch_` + id + `\.\w+`).FindString(state); token == "" {
			return state
		}
		return ""
	})
	gets := func(content, token string) bool {
		url := fmt.Sprintf("%s/v1/files/%x/fetch?token=%s", c.rest(0), sha256.Sum256([]byte(content)), token)
		_, body, err := (&scene{http: slow.Client()}).ask(t.Context(), http.MethodGet, url, "")
		assert.NoError(t, err)
		return body == content
	}
	if got := [...]bool{gets("own", token), gets("other", token), gets("own", token+"X"), gets("own", "")}; got != [4]bool{true} {
		t.Errorf("served its own file, another driver's, with a wrong token, without one: %v; want only the first", got)
	}
	if out := page(t, "http://:"+annsToken+"@"+address(c.rest(0))+"/v1/drivers/"+id+"/logs?stream=stderr"); out != "" {
		t.Errorf("stderr = %q, want nothing while the token is valid", out)
	}
	release()
	c.waitState(t, newUser(t), id, "RUNNING")
	if gets("own", token) {
		t.Error("the token is still valid after the driver has started")
	}
}

// killAfterBytes returns an address that leads one connection to node i, and kills that node after n bytes.
func (c *cluster) killAfterBytes(t *testing.T, i int, n int64) (addr string, killed <-chan error) {
	listener, node := assert.Must(net.Listen("tcp", "127.0.0.1:0")), address(c.rest(i))
	t.Cleanup(func() { listener.Close() })
	relay := func() error {
		from, err := listener.Accept()
		if listener.Close(); err != nil {
			return err
		}
		defer from.Close()
		to, err := net.Dial("tcp", node)
		if err != nil {
			return err
		}
		defer to.Close()
		go func() { _, _ = io.Copy(from, to) }()
		if _, err := io.CopyN(to, from, n); err != nil {
			t.Logf("the client left early, perhaps because of an election: %v", err)
		}
		return c.Kill(i)
	}
	done := make(chan error, 1)
	go func() { done <- relay() }()
	return listener.Addr().String(), done
}

func TestSubmitSurvivesTheDeathOfTheNodeThatItUploadsTo(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	data := make([]byte, 8<<20)
	assert.NoError(t, os.WriteFile(filepath.Join(c.dir, "data"), data, 0o600))
	first, killed := c.killAfterBytes(t, c.ready(t), 4<<20)
	const job = " --upload --files data --command true"
	if out := c.shell(t, "ha-dispatcher submit --server "+first+",$HA_DISPATCHER_SERVERS"+job, true); !strings.Contains(out, "uploaded data (8 MiB)") {
		t.Errorf("want the file to be uploaded, got:\n%s", out)
	}
	assert.NoError(t, <-killed)
	if copies := assert.Must(filepath.Glob(fmt.Sprintf("%s/*/files/%x*", c.dir, sha256.Sum256(data)))); len(copies) != 2 {
		t.Errorf("got the copies %v, want one on each of the other nodes", copies)
	}
	out := c.shell(t, "ha-dispatcher schedule set s --cron @daily --"+job+
		"\nha-dispatcher schedule export | ha-dispatcher schedule apply -", true)
	if strings.Contains(out, "uploaded") || !strings.Contains(out, "s is unchanged") {
		t.Errorf("want a schedule to reuse the file, and its export to change nothing, got:\n%s", out)
	}
	assert.NoError(t, os.Truncate(filepath.Join(c.dir, "data"), 1<<40)) // sparse, and too large to hash in time
	out = c.shell(t, "ha-dispatcher submit"+job, false)
	if !strings.Contains(out, "cannot upload data") || !strings.Contains(out, "allows 1 GiB") {
		t.Errorf("want a refusal that names the file and the limit, got:\n%s", out)
	}
	assert.NoError(t, os.Remove(filepath.Join(c.dir, "data")))
}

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

func zipFile(t *testing.T, name, text string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	f, err := w.Create(name)
	if err == nil {
		_, err = f.Write([]byte(text))
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// signed serves files only to those who send the whole signature.
func signed(t *testing.T, files map[string][]byte) string {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		content, found := files[r.URL.Path]
		if !found || r.URL.Query().Get("sig") != "a/b+c" {
			http.Error(w, "wrong signature", http.StatusForbidden)
			return
		}
		_, _ = w.Write(content)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// repository returns the URL of a Maven repository with the artifact test.hadispatcher:dep:1.
func repository(t *testing.T, jar []byte) string {
	t.Helper()
	root := t.TempDir()
	dir := filepath.Join(root, "test/hadispatcher/dep/1")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	pom := `<project><modelVersion>4.0.0</modelVersion><groupId>test.hadispatcher</groupId><artifactId>dep</artifactId><version>1</version></project>`
	for name, content := range map[string][]byte{"dep-1.jar": jar, "dep-1.pom": []byte(pom)} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return "file://" + root
}

// Python applications in both forms of request: that of spark-submit, and the call of SparkSubmit
// that people send by hand. Mesos' own fetcher and Spark's class path have the last word.
func TestRealSparkDriversFindWhatWasSubmittedOnEachMesos(t *testing.T) {
	t.Parallel()
	versions := []*sparkfixture.Spark{sparkfixture.Require(t), sparkfixture.Require4(t)}
	app, err := os.ReadFile("testdata/findfiles.py")
	if err != nil {
		t.Fatal(err)
	}
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		dir := filepath.Join(t.TempDir(), "my files")
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		for name, content := range map[string][]byte{"data set.csv": []byte("local"), "env.zip": zipFile(t, "value", "unpacked"), "my app.py": app} {
			if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		local, remote := "file:"+strings.ReplaceAll(dir, " ", "%20"), signed(t, map[string][]byte{
			"/x.csv": []byte("signed"), "/tools.zip": zipFile(t, "tools.py",
				"VALUE = 'module'"), "/dep.jar": assert.Must(os.ReadFile(versions[0].AppJar())),
		})
		opts.Conf = []string{"spark.mesos.dispatcher.driverMaster=local[1]"}
		c, u := start(t, opts), newUser(t)
		c.ready(t)
		arguments := []string{`"Lisbon"`, `"$HOME"`, `{"a": 1}`, "a b", ""}
		for _, spark := range versions {
			r := api.CreateRequest{
				Action: api.ActionCreate, ClientSparkVersion: spark.Version(), AppResource: local + "/my%20app.py", AppArgs: arguments,
				SparkProperties: map[string]string{
					"spark.app.name": "files", "spark.master": "mesos://m:7077", "spark.mesos.executor.home": spark.Home(),
					"spark.files":    local + "/data%20set.csv," + remote + "/x.csv?sig=a/b%2Bc#signed.csv",
					"spark.archives": local + "/env.zip#environment", "spark.jars": remote + "/dep.jar?sig=a/b%2Bc",
					"spark.submit.pyFiles": remote + "/tools.zip?sig=a/b%2Bc",
					"spark.my.variable":    "{{MINE}}", "spark.mesos.driverEnv.MINE": "of the driver",
					"spark.mesos.driverEnv.JAVA_HOME": spark.JavaHome(), "spark.mesos.driverEnv.SPARK_LOCAL_IP": "127.0.0.1",
				},
			}
			if (spark.Version() >= "4") == strings.HasSuffix(t.Name(), "embedded") { // the jar comes from a repository
				delete(r.SparkProperties, "spark.jars")
				r.SparkProperties["spark.jars.packages"] = "test.hadispatcher:dep:1"
				r.SparkProperties["spark.jars.repositories"] = repository(t, assert.Must(os.ReadFile(versions[0].AppJar())))
			}
			if spark.Version() >= "4" {
				r.MainClass, r.AppArgs = "org.apache.spark.deploy.SparkSubmit", append([]string{filepath.Join(dir, "my app.py")}, arguments...)
			}
			receipt, _, err := u.change(t.Context(), c.rest(0)+"/v1/submissions/create", assert.Must(json.Marshal(r)), "")
			if err != nil || !receipt.Success {
				t.Fatalf("submission = %+v, %v; want success", receipt, err)
			}
			d := c.waitState(t, u, receipt.SubmissionID, "FINISHED", "FAILED", "ERROR", "LOST")
			out, err := exec.CommandContext(t.Context(), binary(t), "logs", "--server", address(c.rest(0)), receipt.SubmissionID).CombinedOutput()
			_, found, _ := strings.Cut(string(out), "FOUND ")
			found, _, _ = strings.Cut(found, "\n")
			want := string(assert.Must(json.Marshal(map[string]any{
				"arguments": arguments, "executor": []string{"local", "unpacked"}, "files": []string{"local", "signed", "unpacked", "module"},
				"jar": "JavaClass", "variable": "of the driver",
			})))
			if diff := gocmp.Diff(normal(t, want), normal(t, found)); diff != "" {
				t.Errorf("Spark %s: %s %s: what the job found (-want +got):\n%s\nits logs (error: %v):\n%s",
					spark.Version(), d.State, d.Reason, diff, err, out)
			} else if err != nil {
				t.Errorf("Spark %s: %s %s: reading the logs: got the error %v, want none\n%s", spark.Version(), d.State, d.Reason, err, out)
			}
		}
	})
}

func normal(t *testing.T, text string) (value map[string]any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		t.Errorf("got %q, want a JSON object: %v", text, err)
	}
	return value
}

// With the first driver, an archive of Spark's classes is written. The next driver and its executors load classes from it,
// and start without it if it is damaged. The test runs alone, because others write archives to the same directory.
func TestRealSparkStartsFromAnArchiveOfItsClasses(t *testing.T) {
	spark := sparkfixture.Require4(t)
	_, info, _ := startDev(t)
	home := filepath.Join(t.TempDir(), "spark") // archives belong to a path
	if err := os.Symlink(spark.Home(), home); err != nil {
		t.Fatal(err)
	}
	dir, err := sparkjvm.ClassDataDir()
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
	driver, executor := run()
	if driver != 0 {
		t.Errorf("classes that the first driver loaded from an archive: got %d, want 0", driver)
	}
	if executor != 0 {
		t.Errorf("classes that the first executor loaded from an archive: got %d, want 0", executor)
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
	driver, executor = run()
	if driver < 500 {
		t.Errorf("classes that the next driver loaded from the archive: got %d, want at least 500", driver)
	}
	if executor < 500 {
		t.Errorf("classes that the next executor loaded from the archive: got %d, want at least 500", executor)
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
	driver, executor = run()
	assert.Equal(t, "classes that the driver loaded from a damaged archive", driver, 0)
	assert.Equal(t, "classes that the executor loaded from a damaged archive", executor, 0)
}

// PySpark's manual ships a virtual environment like this: --archives venv.tar.gz#env.
func TestRealExecutorsRunThePythonOfAnArchiveWithARelativePath(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	app, dir := assert.Must(filepath.Abs("testdata/packedpython.py")), t.TempDir()
	pack := exec.CommandContext(t.Context(), "sh", "-c", `mkdir bin && printf '#!/bin/sh\nORIGIN=archive exec python3 "$@"\n' > bin/python && chmod +x bin/python && tar -czf venv.tar.gz bin`)
	pack.Dir = dir
	if out, err := pack.CombinedOutput(); err != nil {
		t.Fatalf("pack the Python environment: %v\n%s", err, out)
	}
	c := start(t, devcluster.Options{Nodes: 1})
	c.ready(t)
	node := address(c.rest(0))
	options := []string{"--archives", "venv.tar.gz#env"}
	for _, pair := range []string{
		"spark.mesos.executor.home=" + spark.Home(), "spark.ui.enabled=false", "spark.executor.instances=1", "spark.task.maxFailures=1",
		"spark.driver.extraJavaOptions=-XX:TieredStopAtLevel=1", "spark.executor.extraJavaOptions=-XX:TieredStopAtLevel=1",
		"spark.mesos.driverEnv.JAVA_HOME=" + spark.JavaHome(), "spark.executorEnv.JAVA_HOME=" + spark.JavaHome(),
		"spark.driver.host=127.0.0.1", "spark.executorEnv.SPARK_LOCAL_IP=127.0.0.1",
	} {
		options = append(options, "--conf", pair)
	}
	for name, command := range map[string][]string{
		"cluster mode": {binary(t), "submit", "--server", node, "--follow"},
		"client mode":  {spark.SubmitPath(), "--master", "spark+mesos://" + node, "--jars", c.plugin()},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), command[0], append(append(command[1:], options...), app)...)
			cmd.Dir, cmd.Env = dir, spark.Env()
			if out, err := testutil.CombinedOutput(cmd); err != nil || !strings.Contains(out, "PYTHON archive") {
				t.Errorf("want the job to succeed and print 'PYTHON archive', got error %v and output:\n%s", err, out)
			}
		})
	}
}
