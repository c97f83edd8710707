package launch

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// started is what a driver's spark-submit found.
type started struct {
	Args, Files []string
	Env         map[string]string
	Properties  map[string]string `json:"-"`
}

// option returns the value of an option, or "".
func (s started) option(name string) string {
	if at := slices.Index(s.Args, name); at >= 0 {
		return s.Args[at+1]
	}
	return ""
}

const pythonStub = `#!/usr/bin/env python3
import json, os, sys
files = [os.path.relpath(os.path.join(d, f)) for d, _, names in os.walk(".") for f in names]
print(json.dumps({"Args": sys.argv[1:], "Files": sorted(f for f in files if "spark-submit" not in f), "Env": dict(os.environ)}))
`

// run does what an agent does with a driver: it puts the files into a sandbox, as Mesos' fetcher
// would name them, and runs the command with a Spark that reports what it got.
func run(t *testing.T, s Submission, agent ...string) (started, error) {
	t.Helper()
	sandbox := t.TempDir()
	home, dir := filepath.Join(t.TempDir(), "spark"), sandbox
	switch {
	case s.Properties["spark.executor.uri"] != "":
		home = filepath.Join(sandbox, "spark-3.5.1")
	case s.Properties["spark.mesos.executor.docker.image"] != "":
		dir = home
	}
	if err := os.MkdirAll(filepath.Join(home, "bin"), 0o755); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(home, "bin", "spark-submit"), pythonStub, 0o755)
	info := task(t, conf(t, props{"spark.master": "m:1", "spark.home": home}), s)
	for _, uri := range info.Command.URIs {
		name := uri.GetOutputFile()
		if name == "" {
			name = path.Base(uri.Value)
		}
		if err := os.MkdirAll(filepath.Dir(filepath.Join(sandbox, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(sandbox, name), string(zipped(t, "bin/tool")), 0o644)
	}
	cmd := exec.Command("/bin/sh", "-c", info.Command.GetValue())
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), append(agent, "MESOS_SANDBOX="+sandbox)...)
	for _, v := range variables(info) {
		cmd.Env = append(cmd.Env, v[0]+"="+v[1])
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return started{}, &InvalidError{Key: "shell", Reason: stderr.String()}
	}
	var got started
	if err := json.Unmarshal(out, &got); err != nil {
		t.Fatalf("decoding the driver's output: %v\noutput: %s\ncommand: %s", err, out, info.Command.GetValue())
	}
	if file := got.option("--properties-file"); file != "" {
		f, err := os.Open(filepath.Join(sandbox, filepath.Base(file)))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if got.Properties, err = sparkconf.ParseProperties(f); err != nil {
			t.Fatal(err)
		}
	}
	return got, nil
}

func mustRun(t *testing.T, s Submission, agent ...string) started {
	t.Helper()
	got, err := run(t, s, agent...)
	if err != nil {
		t.Fatal(err)
	}
	return got
}

func zipped(t *testing.T, name string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	if _, err := w.Create(name); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestArgumentsReachTheDriverUnchanged(t *testing.T) {
	s := submission(nil)
	s.Args = []string{`"Lisbon"`, `'x'`, `"$HOME"`, `$HOME`, `{"a": 1}`, `"{\"a\": 1}"`, "a b", `'a' or 'b'`, "", `""`, "*", "a\nb", `\`, "--conf", "é", "{{HOME}}"}
	if diff := cmp.Diff(s.Args, mustRun(t, s).Args[len(mustRun(t, s).Args)-len(s.Args):]); diff != "" {
		t.Errorf("arguments (-want +got):\n%s", diff)
	}
}

// Wherever Spark is, files and archives are in the driver's directory, and jars on its class path.
func TestListedFilesAreBesideTheDriver(t *testing.T) {
	for name, spark := range map[string]props{
		"home": {}, "package": {"spark.executor.uri": "http://h/spark-3.5.1.tgz"}, "image": {"spark.mesos.executor.docker.image": "i"},
	} {
		t.Run(name, func(t *testing.T) {
			s := submission(spark)
			s.MainClass, s.AppResource = "", "file:/srv/my%20app.py"
			for key, value := range (props{
				"spark.files":          "https://h/data.csv?sig=a/b,file:/srv/a%20b.txt,http://h/x.csv#here.csv",
				"spark.archives":       "/srv/env.zip#environment,file:///srv/my%20libs.zip",
				"spark.jars":           "http://h/dep.jar?v=1,local:/opt/x.jar,http://h/y.jar,/opt/*.jar,file:///srv/my%20app.py",
				"spark.submit.pyFiles": "http://h/lib.py?ref=main",
			}) {
				s.Properties[key] = value
			}
			got := mustRun(t, s)
			for _, file := range []string{"data.csv", "a b.txt", "here.csv", "environment/bin/tool", "my libs.zip/bin/tool", "dep.jar", "my app.py", "lib.py"} {
				if !slices.Contains(got.Files, file) {
					t.Errorf("no %s in %q", file, got.Files)
				}
			}
			for option, want := range (props{
				"--jars": "./dep.jar,local:/opt/x.jar,http://h/y.jar,/opt/*.jar", "--files": "./data.csv,./a b.txt,./here.csv",
				"--archives": "./.spark-archives/0.zip#environment,./.spark-archives/1.zip#my%2520libs.zip", "--py-files": "./lib.py",
			}) {
				if got.option(option) != want {
					t.Errorf("%s %s, want %s", option, got.option(option), want)
				}
			}
			if got.Args[len(got.Args)-1] != "./my app.py" {
				t.Errorf("application in %q", got.Args)
			}
		})
	}
}

// Spark takes # for the beginning of another name, and a comma for the end of this one.
func TestFilesWhoseNamesSparkWouldSplitAreEncoded(t *testing.T) {
	s := submission(props{"spark.files": "http://h/a%2Cb.csv"})
	s.AppResource, s.MainClass = "file:/srv/job%231.py", ""
	got := mustRun(t, s)
	if !slices.Contains(got.Files, "job#1.py") || !slices.Contains(got.Files, "a,b.csv") {
		t.Errorf("files beside the driver = %q, want job#1.py and a,b.csv among them", got.Files)
	}
	if app := got.Args[len(got.Args)-1]; app != "file:"+got.Env["PWD"]+"/./job%231.py" || !strings.HasSuffix(got.option("--files"), "/a%2Cb.csv") {
		t.Errorf("arguments = %q, want a file: URI of job%%231.py last, and a%%2Cb.csv in --files", got.Args)
	}
}

func TestFilesThatADriverCannotGetAreRefusedOrWarnedAbout(t *testing.T) {
	for value, key := range map[string]string{
		"spark://client:4040/files/x": "spark.files", "file:/srv/it's.csv": "spark.files",
		"http://h/env.rar": "spark.archives", "http://h/x.jar#../y": "spark.files", "http://h/": "spark.jars",
	} {
		_, _, err := Describe(home(t), submission(props{key: value}))
		wantInvalid(t, err, key)
	}
	_, warnings, err := Describe(home(t), submission(props{"spark.jars": "file:/home/me/dep.jar,http://h/x/app.jar", "spark.files": "s3a://me:hush@bucket/x.csv,data.csv"}))
	text := ""
	for _, w := range warnings {
		text += w.String() + "\n"
	}
	if err != nil {
		t.Fatalf("Describe failed: %v", err)
	}
	if len(warnings) != 3 {
		t.Errorf("got %d warnings, want 3:\n%s", len(warnings), text)
	}
	if strings.Contains(text, "hush") {
		t.Errorf("the warnings reveal a secret:\n%s", text)
	}
	if !strings.Contains(text, "every agent must have file:/home/me/dep.jar") || !strings.Contains(text, "SparkFiles.get") || !strings.Contains(text, "relative path") {
		t.Errorf("want warnings about dep.jar on every agent, SparkFiles.get and a relative path, got:\n%s", text)
	}
}

// The driver's environment has the value, and it may be a secret.
func TestPlaceholdersAreReplacedOnTheAgent(t *testing.T) {
	t.Setenv("OF_THE_NODE", "secret of a node")
	value, lines := "k$y 'x'", "a\\b\n c \"d\"\n\ne"
	s := submission(props{"spark.hadoop.fs.s3a.secret.key": "{{KEY}}", "spark.b": "{{MY_PASSWORD}}", "spark.a": "{{NOT_SET}}", "spark.c": "x{{KEY}}",
		"spark.d": "{{SENT}}", "spark.e": "{{KEY}}", "spark.f": "{{OF_THE_NODE}}", "spark.mesos.driverEnv.MINE": "{{KEY}}", "spark.app.name": "{{KEY}}"})
	s.Environment = props{"KEY2": "{{KEY}}", "SENT": "by the client"}
	if text := line(t, home(t), s); strings.Contains(text, "secret of") {
		t.Errorf("command line = %s, want no value from the node's environment", text)
	}
	got := mustRun(t, s, "KEY="+value, "MY_PASSWORD="+lines, "OF_THE_NODE=")
	if diff := cmp.Diff(props{"spark.hadoop.fs.s3a.secret.key": value, "spark.b": lines}, got.Properties); diff != "" {
		t.Errorf("properties (-want +got):\n%s", diff)
	}
	for _, want := range []string{"spark.a={{NOT_SET}}", "spark.c=x{{KEY}}", "spark.d=by the client", "spark.e=" + value, "spark.f=", "spark.app.name=" + value} {
		if !slices.Contains(got.Args, want) {
			t.Errorf("no %s in %q", want, got.Args)
		}
	}
	if got.Env["KEY2"] != value || got.Env["MINE"] != value || got.option("--name") != value {
		t.Errorf("KEY2, MINE and --name = %q, %q, %q, want %q for each", got.Env["KEY2"], got.Env["MINE"], got.option("--name"), value)
	}
}

func TestOtherTextInDoubleBracesReachesTheDriverUnchanged(t *testing.T) {
	values := props{"spark.a": "{{ ds }}", "spark.b": "{{params.day}}", "spark.c": "{{KEY}}-{{KEY}}", "spark.d": "{{KEY:-$(echo x)}}"}
	got := mustRun(t, submission(values), "KEY=value")
	for key, value := range values {
		if !slices.Contains(got.Args, key+"="+value) {
			t.Errorf("no %s=%s in %q", key, value, got.Args)
		}
	}
}

func TestAMissingSecretFileStopsTheDriver(t *testing.T) {
	s := submission(props{"spark.mesos.driver.secret.values": "x", "spark.mesos.driver.secret.filenames": "topsecret"})
	if _, err := run(t, s); err == nil || !strings.Contains(err.Error(), "The secret file topsecret is missing") {
		t.Errorf("the command ended with %v, want an error that the secret file topsecret is missing", err)
	}
	s.Properties["spark.mesos.driver.secret.filenames"] = "/etc/hostname" // as if Mesos had put it there
	mustRun(t, s)
}
