//go:build linux && !portable

package shuffle_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// megabytesEnv makes the real Spark jobs larger than the default of 100 MB.
// fullEnv, if not empty, runs all their variants: 12 jobs instead of 5.
const (
	megabytesEnv = "SHUFFLE_TEST_MEGABYTES"
	fullEnv      = "SHUFFLE_TEST_FULL"
)

func full() bool { return os.Getenv(fullEnv) != "" }

// jobTimeout allows for one Spark job on a slow and busy machine.
const jobTimeout = 10 * time.Minute

// job is one run of testdata/ShuffleJob.java.
type job struct {
	spark         *sparkfixture.Spark
	jar           string
	shape         string
	megabytes     int
	maps, reduces int
	kill          bool
	conf          map[string]string
	// mapped, if set, is called between map and reduce, and reducing at the
	// start of the reduce side.
	mapped, reducing func()
}

type result struct {
	digest             string
	records, generated int64
	mapMs, reduceMs    int64
	killed             int
}

var (
	jars  sync.Map // by Spark version
	plain sync.Map // results without the service, by shape, size and maps, which determine them
)

// withoutService returns the result of the same job without the service. It
// does not depend on the version of Spark.
func (j job) withoutService(t *testing.T) result {
	t.Helper()
	key := fmt.Sprint(j.shape, j.megabytes, j.maps)
	if r, ok := plain.Load(key); ok {
		return r.(result)
	}
	j = job{spark: j.spark, jar: j.jar, shape: j.shape, megabytes: j.megabytes, maps: j.maps, reduces: j.reduces}
	r := j.run(t)
	plain.Store(key, r)
	return r
}

// jobJar compiles the job for this Spark.
func jobJar(t *testing.T, spark *sparkfixture.Spark) string {
	t.Helper()
	if jar, ok := jars.Load(spark.Version()); ok {
		return jar.(string)
	}
	dir, err := os.MkdirTemp("", "shuffle-job")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { jars.Delete(spark.Version()); os.RemoveAll(dir) })
	bin := ""
	for _, v := range spark.Env() {
		if home, ok := strings.CutPrefix(v, "JAVA_HOME="); ok {
			bin = filepath.Join(home, "bin")
		}
	}
	jar := filepath.Join(dir, "job.jar")
	for _, args := range [][]string{
		{"javac", "-nowarn", "-proc:none", "-cp", filepath.Join(spark.Home(), "jars", "*"), "-d", dir + "/classes", "testdata/ShuffleJob.java", "testdata/ShuffleClient.java"},
		{"jar", "--create", "--file", jar, "-C", dir + "/classes", "."},
	} {
		if out, err := exec.Command(filepath.Join(bin, args[0]), args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s failed: %v\n%s", args[0], err, out)
		}
	}
	jars.Store(spark.Version(), jar)
	return jar
}

func (j job) run(t *testing.T) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), jobTimeout)
	defer cancel()
	args := []string{"--master", "local-cluster[2,1,1024]", "--class", "ShuffleJob",
		"--driver-java-options", "-Djava.io.tmpdir=" + t.TempDir()}
	conf := map[string]string{
		"spark.local.dir": t.TempDir(), "spark.ui.enabled": "false", "spark.driver.host": "127.0.0.1", "spark.driver.bindAddress": "127.0.0.1",
		"spark.shuffle.compress": "false", "spark.executor.heartbeatInterval": "2s", "spark.shuffle.io.retryWait": "1s",
		"spark.log.level": "ERROR",
	}
	maps.Copy(conf, j.conf)
	for k, v := range conf {
		args = append(args, "--conf", k+"="+v)
	}
	args = append(args, j.jar, j.shape, fmt.Sprint(j.megabytes), fmt.Sprint(j.maps), fmt.Sprint(j.reduces))
	if j.kill {
		args = append(args, "kill")
	}
	cmd := j.spark.Command(ctx, args...)
	cmd.Dir = t.TempDir() // otherwise, local-cluster creates its work directory in SPARK_HOME
	cmd.Env = append(cmd.Env, "SPARK_WORKER_DIR="+t.TempDir())
	log := &strings.Builder{}
	cmd.Stderr = log
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var r result
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		j.line(lines.Text(), in, &r)
	}
	if err := cmd.Wait(); err != nil || r.digest == "" {
		text := log.String()
		t.Fatalf("%s job: %v\n%s", j.shape, err, text[max(0, len(text)-6000):])
	}
	t.Logf("%s, %d MB, %d x %d: map %d ms, reduce %d ms, %d executors killed", j.shape, j.megabytes, j.maps, j.reduces, r.mapMs, r.reduceMs, r.killed)
	return r
}

func (j job) line(line string, in io.Writer, r *result) {
	switch {
	case strings.HasPrefix(line, "MAPPED"):
		fmt.Sscanf(line, "MAPPED %d", &r.mapMs)
		if j.mapped != nil {
			j.mapped()
		}
		fmt.Fprintln(in, "go on")
		if j.reducing != nil {
			go j.reducing()
		}
	case strings.HasPrefix(line, "KILLED"):
		fmt.Sscanf(line, "KILLED %d", &r.killed)
	case strings.HasPrefix(line, "RESULT"):
		fmt.Sscanf(line, "RESULT %s %d %d %d", &r.digest, &r.records, &r.generated, &r.reduceMs)
	}
}

func megabytes() int {
	if n, err := strconv.Atoi(os.Getenv(megabytesEnv)); err == nil {
		return n
	}
	return 100
}

func (c *child) metric(name string) int64 {
	resp, err := http.Get("http://" + c.web + "/metrics")
	if err != nil {
		return -1
	}
	defer http.DefaultClient.CloseIdleConnections()
	defer resp.Body.Close()
	raw, _ := io.ReadAll(resp.Body)
	for line := range strings.Lines(string(raw)) {
		if v, ok := strings.CutPrefix(line, name+" "); ok {
			f, _ := strconv.ParseFloat(strings.TrimSpace(v), 64)
			return int64(f)
		}
	}
	return -1
}

// withService returns the configuration of a job that uses the service.
func (c *child) withService(more map[string]string) map[string]string {
	_, port, _ := net.SplitHostPort(c.addr)
	conf := map[string]string{"spark.shuffle.service.enabled": "true", "spark.shuffle.service.port": port}
	maps.Copy(conf, more)
	return conf
}

const (
	bytesServed  = "ha_dispatcher_shuffle_block_bytes_total"
	blocksServed = "ha_dispatcher_shuffle_blocks_served_total"
)

// TestRealSparkJobsShuffleThroughTheService runs shuffles of several shapes, each with and without the
// service. With it, all executors are killed between map and reduce: the
// results must be the same, and no map task may run again.
func TestRealSparkJobsShuffleThroughTheService(t *testing.T) {
	three, four := sparkfixture.Require(t), sparkfixture.Require4(t)
	encrypted := map[string]string{"spark.authenticate": "true", "spark.authenticate.secret": "s3cret", "spark.network.crypto.enabled": "true"}
	jobs := []job{
		{spark: three, shape: "join", maps: 8, reduces: 20, conf: encrypted},
		{spark: four, shape: "wide", maps: 8, reduces: 20, conf: encrypted},
	}
	if full() {
		jobs = append(jobs,
			job{spark: three, shape: "sort", maps: 8, reduces: 20},
			job{spark: three, shape: "skew", maps: 8, reduces: 20},
			job{spark: three, shape: "small", maps: 100, reduces: 100},
			job{spark: four, shape: "wide", maps: 8, reduces: 20, conf: map[string]string{"spark.network.maxRemoteBlockSizeFetchToMem": "100k"}}, // blocks go to disk
		)
	}
	for _, j := range jobs {
		t.Run(j.shape+" on "+j.spark.Version(), func(t *testing.T) {
			j.jar, j.megabytes = jobJar(t, j.spark), megabytes()
			plain := j.withoutService(t)
			service := startChild(t, t.TempDir(), "127.0.0.1:0", j.conf)
			j.conf, j.kill = service.withService(j.conf), true
			got := j.run(t)
			if got.digest != plain.digest {
				t.Errorf("the digest of the result: got %v, want %v as without the service", got.digest, plain.digest)
			}
			if got.records != plain.records {
				t.Errorf("the number of records: got %v, want %v as without the service", got.records, plain.records)
			}
			if got.killed != 2 {
				t.Errorf("the number of killed executors: got %v, want 2", got.killed)
			}
			if got.generated != plain.generated {
				t.Errorf("the number of generated records: got %v, want %v as without the service; map tasks ran again", got.generated,
					plain.generated)
			}
			t.Logf("served %d MB in %d blocks; the other job took %d + %d ms", service.metric(bytesServed)>>20, service.metric(blocksServed), plain.mapMs, plain.reduceMs)
		})
	}
}

// TestRealSparkSurvivesARestart kills the service with SIGKILL twice, between
// map and reduce and during the reduce side, and restarts it.
func TestRealSparkSurvivesARestart(t *testing.T) {
	spark := sparkfixture.Require(t)
	j := job{spark: spark, jar: jobJar(t, spark), shape: "wide", megabytes: megabytes(), maps: 8, reduces: 60}
	plain := j.withoutService(t)
	dir := t.TempDir()
	service := startChild(t, dir, "127.0.0.1:0", nil)
	restart := func() {
		service.kill()
		service = startChild(t, dir, service.addr, nil)
	}
	j.conf = service.withService(map[string]string{"spark.shuffle.io.maxRetries": "60"}) // a restart may be slow
	j.kill, j.mapped = true, restart
	midway := make(chan int64, 1)
	j.reducing = func() {
		var served int64
		for deadline := time.Now().Add(jobTimeout); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
			if served = service.metric(bytesServed); served > int64(j.megabytes)<<20/4 {
				break
			}
		}
		restart()
		midway <- served
	}
	got := j.run(t)
	served := <-midway
	if got.digest != plain.digest {
		t.Errorf("the digest of the result: got %v, want %v as without the service", got.digest, plain.digest)
	}
	if got.records != plain.records {
		t.Errorf("the number of records: got %v, want %v as without the service", got.records, plain.records)
	}
	if got.generated != plain.generated {
		t.Errorf("the number of generated records: got %v, want %v as without the service", got.generated, plain.generated)
	}
	after := service.metric(bytesServed)
	if t.Logf("%d MB served when it was killed, %d MB after", served>>20, after>>20); after <= 0 {
		t.Error("nothing was served after the second restart: it came too late")
	}
}
