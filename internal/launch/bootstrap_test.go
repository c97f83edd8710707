package launch_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// run runs a download in dir, and returns what it has written to stderr, and whether Mesos
// would report its failure.
func run(t *testing.T, d launch.DownloadCommand, dir string, env ...string) (stderr string, failed bool) {
	t.Helper()
	var err error
	if d.Jar, err = sparkplugin.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	d.Directory, d.File = ".", "./plugin.jar"
	cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", d.Command())
	var out, errs bytes.Buffer
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &out, &errs
	cmd.Env = append([]string{"PATH=" + filepath.Join(dir, "path") + ":" + os.Getenv("PATH")}, env...)
	err = cmd.Run()
	failed = launch.DownloadMayHaveFailed(fmt.Sprint("Command exited with status ", cmd.ProcessState.ExitCode()))
	if failed != (err != nil) {
		t.Fatalf("the exit status means a failure: got %t, want %t (error: %v)\nstderr: %s", failed, err != nil, err, &errs)
	}
	if failed != launch.DownloadHasFailed(errs.String()) {
		t.Fatalf("stderr shows a failure: got %t, want %t (error: %v)\nstderr: %s", !failed, failed, err, &errs)
	}
	if out.Len() > 0 {
		t.Fatalf("stdout: got %q, want nothing (error: %v)\nstderr: %s", &out, err, &errs)
	}
	return errs.String(), failed
}

func write(t *testing.T, path, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o755); err != nil {
		t.Fatal(err)
	}
}

func TestTheDownloadUsesTheSameJavaAsSpark(t *testing.T) {
	const sets = "echo noise; JAVA_HOME=\"$PWD/my jdk\"\n"
	type files = map[string]string
	for rule, tc := range map[string]struct {
		submit string
		files  files
		env    []string
		want   string // "": it fails
	}{
		"PATH":                     {submit: "spark/bin/spark-submit", want: "path"},
		"JAVA_HOME":                {submit: "spark/bin/spark-submit", env: []string{"JAVA_HOME=jdk"}, want: "jdk/bin"},
		"spark-env.sh":             {"spark/./bin/spark-submit", files{"spark/conf/spark-env.sh": sets}, []string{"JAVA_HOME=jdk"}, "my jdk/bin"},
		"SPARK_CONF_DIR":           {"spark/bin/spark-submit", files{"etc/spark-env.sh": sets}, []string{"SPARK_CONF_DIR=etc"}, "my jdk/bin"},
		"SPARK_HOME":               {"spark-submit", files{"other/conf/spark-env.sh": sets}, []string{"SPARK_HOME=other"}, "my jdk/bin"},
		"SPARK_ENV_LOADED":         {"spark/bin/spark-submit", files{"spark/conf/spark-env.sh": sets}, []string{"SPARK_ENV_LOADED=1"}, "path"},
		"spark-submit on the PATH": {"spark-submit", files{"conf/spark-env.sh": sets}, nil, "my jdk/bin"},
		"PATH in spark-env.sh":     {"spark/bin/spark-submit", files{"spark/conf/spark-env.sh": "PATH=$PWD/jdk/bin:$PATH"}, nil, "jdk/bin"},
		"pip": {"spark-submit", files{"path/find_spark_home.py": "echo site/pyspark", "site/pyspark/conf/spark-env.sh": sets},
			[]string{"PYSPARK_PYTHON=sh"}, "my jdk/bin"},
		"no Java":            {submit: "spark/bin/spark-submit", env: []string{"JAVA_HOME=/not/there"}},
		"spark-env.sh exits": {submit: "spark/bin/spark-submit", files: files{"spark/conf/spark-env.sh": "exit 0"}},
	} {
		t.Run(rule, func(t *testing.T) {
			dir := t.TempDir()
			for _, bin := range []string{"path", "jdk/bin", "my jdk/bin"} {
				write(t, filepath.Join(dir, bin, "java"), "#!/bin/sh\nprintf %s '"+bin+"' > \"$4\"\n")
			}
			write(t, filepath.Join(dir, "spark/bin/spark-submit"), "")
			write(t, filepath.Join(dir, "path/spark-submit"), "")
			for name, content := range tc.files {
				write(t, filepath.Join(dir, name), content)
			}
			stderr, failed := run(t, launch.DownloadCommand{SparkSubmit: tc.submit, Hashes: []string{"0"}}, dir, tc.env...)
			got, _ := os.ReadFile(filepath.Join(dir, "plugin.jar"))
			if string(got) != tc.want {
				t.Errorf("what it ran: got %q, want %q\n%s", got, tc.want, stderr)
			}
			if failed != (tc.want == "") {
				t.Errorf("the download failed: got %t, want %t\n%s", failed, tc.want == "", stderr)
			}
		})
	}
}

func TestThePluginIsDownloadedWithRealJava(t *testing.T) {
	spark := sparkfixture.Require(t)
	hash := func(jar []byte) string { sum := sha256.Sum256(jar); return hex.EncodeToString(sum[:]) }
	serve := func(start func(http.Handler) *httptest.Server, h http.HandlerFunc) string {
		s := start(h)
		t.Cleanup(s.Close)
		return s.URL
	}
	jar := func(content []byte) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(content) }
	}
	var requests atomic.Int32
	var (
		good    = serve(httptest.NewServer, jar(sparkplugin.Jar))
		secure  = serve(httptest.NewTLSServer, jar(sparkplugin.Jar))
		foreign = serve(httptest.NewServer, jar([]byte("another jar")))
		hanging = serve(httptest.NewServer, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		cut     = serve(httptest.NewServer, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", fmt.Sprint(len(sparkplugin.Jar)))
			_, _ = w.Write(sparkplugin.Jar[:1000])
		})
		endless = serve(httptest.NewServer, func(w http.ResponseWriter, r *http.Request) {
			for r.Context().Err() == nil {
				_, _ = w.Write(sparkplugin.Jar)
			}
		})
		returning = serve(httptest.NewServer, func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1) <= 3 {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			jar(sparkplugin.Jar)(w, r)
		})
	)
	dead := httptest.NewServer(nil)
	dead.Close()
	for rule, tc := range map[string]struct {
		urls     []string
		retryFor time.Duration
		says     string
		fails    bool
	}{
		"the last node works": {[]string{dead.URL, hanging, foreign, cut, endless, "no URL", good}, time.Minute, "timed out", false},
		"an unknown CA":       {[]string{strings.Replace(secure, "127.0.0.1", "localhost", 1)}, time.Minute, "", false},
		"an outage":           {[]string{returning}, time.Minute, "HTTP status 503", false},
		"no node works":       {[]string{dead.URL, foreign}, time.Second, "has announced the SHA-256 " + hash([]byte("another jar")), true},
	} {
		t.Run(rule, func(t *testing.T) {
			dir := t.TempDir()
			stderr, failed := run(t, launch.DownloadCommand{
				SparkSubmit: spark.SubmitPath(), URLs: tc.urls, Hashes: []string{hash(nil), hash(sparkplugin.Jar)}, RetryFor: tc.retryFor,
			}, dir, "JAVA_HOME="+spark.JavaHome())
			got, err := os.ReadFile(filepath.Join(dir, "plugin.jar"))
			if failed != tc.fails {
				t.Errorf("the download failed: got %t, want %t\n%s", failed, tc.fails, stderr)
			}
			if failed != (err != nil) {
				t.Errorf("reading the plug-in: got the error %v, want one: %t\n%s", err, failed, stderr)
			}
			if !failed && !bytes.Equal(got, sparkplugin.Jar) {
				t.Errorf("the download: got %d bytes that differ from the plug-in, want its %d\n%s", len(got), len(sparkplugin.Jar), stderr)
			}
			assert.Contains(t, stderr, tc.says)
		})
	}
}

func TestTheCheckFailsOnlyIfSparkOrJavaIsCertainlyMissing(t *testing.T) {
	const sparks = "exec \"${SPARK_HOME}\"/bin/spark-class org.apache.spark.deploy.SparkSubmit\n"
	type files = map[string]string
	for name, test := range map[string]struct {
		files files
		want  string
	}{
		"no Spark":                  {files{"jdk/bin/java": ""}, "no spark-submit"},
		"no Java":                   {files{"bin/spark-submit": sparks}, "no Java"},
		"both":                      {files{"bin/spark-submit": sparks, "jdk/bin/java": ""}, ""},
		"Java from spark-env.sh":    {files{"bin/spark-submit": sparks, "conf/spark-env.sh": "JAVA_HOME=own", "own/bin/java": ""}, ""},
		"a mistake in spark-env.sh": {files{"bin/spark-submit": sparks, "conf/spark-env.sh": "JAVA_HOME=own", "jdk/bin/java": ""}, "no Java"},
		"a wrapper":                 {files{"bin/spark-submit": "exec elsewhere"}, ""},
		"an edited spark-class":     {files{"bin/spark-submit": sparks, "bin/spark-class": "export JAVA_HOME=own"}, ""},
		"Spark's own spark-class":   {files{"bin/spark-submit": sparks, "bin/spark-class": `RUNNER=$JAVA_HOME CLASSPATH=`}, "no Java"},
		"an edited script":          {files{"bin/spark-submit": "JAVA_HOME=own\n" + sparks}, ""},
	} {
		dir := t.TempDir()
		for path, content := range test.files {
			write(t, filepath.Join(dir, path), content)
		}
		cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", launch.CheckCommand("bin/spark-submit")+" && echo started")
		cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "JAVA_HOME=jdk"}
		out, _ := cmd.CombinedOutput()
		failed := launch.CheckMayHaveFailed(fmt.Sprint("Command exited with status ", cmd.ProcessState.ExitCode()))
		assert.Equal(t, name+": whether it has failed", failed, test.want != "")
		assert.Equal(t, name+": whether Spark is started", string(out) == "started\n", test.want == "")
		assert.Contains(t, launch.CheckFailure(string(out)), test.want)
	}
}
