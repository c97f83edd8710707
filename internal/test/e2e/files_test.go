package e2e_test

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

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
			if diff := cmp.Diff(normal(t, want), normal(t, found)); diff != "" || err != nil {
				t.Errorf("Spark %s: %s %s: %v\n%s\n%s", spark.Version(), d.State, d.Reason, err, diff, out)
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
