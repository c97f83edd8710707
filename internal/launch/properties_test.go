package launch

import (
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
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

func TestSecretPropertiesStayOutOfTheCommandLine(t *testing.T) {
	p := props{"spark.hadoop.fs.s3a.secret.key": "hunter2", "spark.x": "y"}
	c := conf(t, props{"spark.master": "m:1", "spark.home": "/s", "spark.mesos.dispatcher.driverDefault.spark.my.password": "swordfish"})
	got := task(t, c, submission(p))
	if l := got.Command.GetValue(); strings.Contains(l, "hunter2") || strings.Contains(l, "swordfish") ||
		!strings.Contains(l, "--properties-file ./"+SecretsFile+" ./app.jar") {
		t.Errorf("command line = %s, want no secrets, and --properties-file ./%s before the jar", l, SecretsFile)
	}
	env := variables(got)
	last := env[len(env)-1]
	if last[0] != secretsVariable || last[1] != "spark.hadoop.fs.s3a.secret.key=hunter2\nspark.my.password=swordfish\n" {
		t.Errorf("last variable = %q, want %s with a line for each of the two secret properties", last, secretsVariable)
	}
	p[KeyHideSecrets] = "false"
	if l := line(t, c, submission(p)); !strings.Contains(l, "--conf spark.hadoop.fs.s3a.secret.key=hunter2") || strings.Contains(l, "--properties-file") {
		t.Errorf("command line with hiding turned off = %s, want the secret in --conf and no --properties-file", l)
	}
}

// The text passes through an environment variable, which cannot hold NUL, and must not depend on the locale.
func TestSecretsTextIsASCII(t *testing.T) {
	if got, want := secretsText([]KV{{"spark.a", "é😀\x00"}}), `spark.a=\u00e9\ud83d\ude00\u0000`+"\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSecretsTextIsReadBackAsItWas(t *testing.T) {
	in := props{"spark.a": "x=y:z #!", "spark.b": "new\nline\ttab\\back", "spark.c": "é中😀", `spark.k =:#!\`: "v", "spark.e": ""}
	in["spark.f\t\f"] = "carriage\r\x00return\n"
	got, err := sparkconf.ParseProperties(strings.NewReader(secretsText(sortedKV(in))))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(in, got); diff != "" {
		t.Errorf("properties read back (-want +got):\n%s", diff)
	}
}

// A fake spark-submit shows how a real shell interprets the whole command, in
// each of the three forms.
func TestCommandLinesReachSparkSubmit(t *testing.T) {
	root := t.TempDir()
	spark := filepath.Join(root, "sandbox", "spark-3.5.1")
	for _, dir := range []string{"bin", "conf"} {
		if err := os.MkdirAll(filepath.Join(spark, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	script := "#!/bin/sh\nprintf '%s\\0' \"$@\"\nls -l " + filepath.Join(root, "sandbox", SecretsFile) + " >&2\n"
	write(t, filepath.Join(spark, "bin", "spark-submit"), script, 0o755)
	write(t, filepath.Join(spark, "conf", "spark-defaults.conf"), "spark.from.defaults 1\nspark.my.token old", 0o644)
	tests := map[string]struct {
		p    props
		dir  string // working directory of the container
		file string // path of the application's file for spark-submit
	}{
		"home":               {props{"spark.mesos.executor.home": spark}, "sandbox", "./app.jar"},
		"home in a variable": {props{"spark.mesos.executor.home": "$TEST_ROOT/spark-3.5.1"}, "sandbox", "./app.jar"},
		"home below ~":       {props{"spark.mesos.executor.home": "~/spark-3.5.1"}, "sandbox", "./app.jar"},
		"uri":                {props{"spark.executor.uri": "http://h/spark-3.5.1.tgz"}, "sandbox", "../app.jar"},
		"image":              {props{"spark.mesos.executor.docker.image": "i"}, "sandbox/spark-3.5.1", filepath.Join(root, "sandbox") + "/app.jar"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			tc.p["spark.my.token"] = "hunter 2$(echo no)"
			tc.p["spark.evil"] = "a\nb;`echo no`"
			s := submission(tc.p)
			s.Args = []string{"", `"a";echo no;"b"`, "~", "two words"}
			info := task(t, conf(t, props{"spark.master": "m:1"}), s)
			cmd := exec.Command("/bin/sh", "-c", info.Command.GetValue())
			cmd.Dir = filepath.Join(root, tc.dir)
			cmd.Env = append(os.Environ(), "SPARK_CONF_DIR=",
				"MESOS_SANDBOX="+filepath.Join(root, "sandbox"), "TEST_ROOT="+filepath.Join(root, "sandbox"), "HOME="+filepath.Join(root, "sandbox"))
			for _, v := range variables(info) {
				cmd.Env = append(cmd.Env, v[0]+"="+v[1])
			}
			var stderr strings.Builder
			cmd.Stderr = &stderr
			out, err := cmd.Output()
			if err != nil {
				t.Fatalf("the task's command failed: %v\n%s\n%s", err, info.Command.GetValue(), stderr.String())
			}
			words := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
			if diff := cmp.Diff(append([]string{tc.file}, s.Args...), words[len(words)-5:]); diff != "" {
				t.Errorf("application and arguments (-want +got):\n%s", diff)
			}
			if !strings.HasPrefix(stderr.String(), "-rw-------") {
				t.Errorf("mode of the secrets file: %s", stderr.String())
			}
			if joined := strings.Join(words, "\n"); strings.Contains(joined, "hunter") || !strings.Contains(joined, "spark.evil=a\nb;`echo no`") {
				t.Errorf("spark-submit got %q, want no secret, and spark.evil unchanged", words)
			}
			f, err := os.Open(filepath.Join(root, "sandbox", SecretsFile))
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			got, err := sparkconf.ParseProperties(f)
			if diff := cmp.Diff(props{"spark.from.defaults": "1", "spark.my.token": "hunter 2$(echo no)"}, got); diff != "" || err != nil {
				t.Errorf("properties file: error %v, difference (-want +got):\n%s", err, diff)
			}
			if err := os.Remove(f.Name()); err != nil {
				t.Error(err)
			}
		})
	}
}

func write(t *testing.T, path, text string, mode os.FileMode) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
}

const printArguments = `printf '%s\n' "$SPARK_SUBMIT_OPTS" "$@"`

var pluginAndSecret = props{KeyDriverMaster: PluginScheme, "spark.my.password": "mine"}

func TestEveryFormKeepsTheAgentsSettings(t *testing.T) {
	for name, form := range forms {
		t.Run(name, func(t *testing.T) {
			s := newSandbox(t, printArguments)
			s.write(t, "spark-3/conf/spark-env.sh", `echo noise; SPARK_CONF_DIR="$MESOS_SANDBOX/my conf"`)
			s.write(t, "my conf/spark-defaults.conf", "spark.my.password theirs\nspark.jars /site.jar\\")
			got := started{Args: strings.Split(output(t, s.driver(t, form, pluginAndSecret)), "\n")}
			if !strings.HasSuffix(got.option("--jars"), "-spark.jar,/site.jar") || got.option("--deploy-mode") != "client" {
				t.Errorf("arguments = %q, want client mode, the plug-in and /site.jar", got.Args)
			}
			if want := "-Dspark.of.agent=1 -Dspark.mesos.driver.frameworkId=f"; got.Args[0] != want {
				t.Errorf("SPARK_SUBMIT_OPTS = %q, want %q", got.Args[0], want)
			}
			file, err := sparkconf.ParseProperties(strings.NewReader(output(t, s.shell(t, "cat "+SecretsFile))))
			if diff := cmp.Diff(props{"spark.jars": "/site.jar", "spark.my.password": "mine"}, file); diff != "" || err != nil {
				t.Errorf("properties file: error %v, difference (-want +got):\n%s", err, diff)
			}
		})
	}
}

func TestThePluginJoinsTheJarsThatSparkWouldUse(t *testing.T) {
	for _, tc := range []struct {
		defaults string
		own      props
		want     string
	}{
		{"spark.jars.packages g:a:1\n#spark.jars /a", nil, ""},
		{"spark.jars /a\nspark.jars", nil, ""},
		{"spark.jars=/a\n\tspark.jars : /b , /c \n", nil, ",/b,/c"},
		{"# note \\\r\nspark.jars \\\r\n  /a,\\\r\n  /b\r\n", nil, ",/a,/b"},
		{"spark.x \\\nspark.jars /a", nil, ""},
		{"spark.x \\\\\nspark.jars /a", nil, ",/a"},
		{`spark.jars=local\:/a\ b,/*,/$(c)%20"`, nil, `,local:/a b,/*,/$(c)%20"`},
		{"spark.jars /a", props{"spark.jars": "local:/mine"}, ",local:/mine"},
		{"spark.jars /a", props{"spark.jars": ""}, ""},
		{"spark.jars /a", props{"spark.jars": "http://h/app.py"}, ",/a"},
	} {
		s := newSandbox(t, printArguments)
		s.write(t, "spark-3/conf/spark-defaults.conf", tc.defaults)
		got := started{Args: strings.Split(output(t, s.driver(t, props{KeyDriverMaster: PluginScheme}, tc.own)), "\n")}.option("--jars")
		if want := "./ha-dispatcher-spark.jar" + tc.want; got != want {
			t.Errorf("with %q and %v: --jars %s, want %s", tc.defaults, tc.own, got, want)
		}
	}
}

// withRealSpark runs a test for each major version, with a Spark that has a conf directory of its own.
func withRealSpark(t *testing.T, test func(*testing.T, sandbox)) {
	t.Helper()
	for _, spark := range []*sparkfixture.Spark{sparkfixture.Require(t), sparkfixture.Require4(t)} {
		t.Run(spark.Version(), func(t *testing.T) {
			t.Parallel()
			s := newSandbox(t, "")
			install := s.shell(t, `cp "$FROM"/bin/* spark-3/bin && ln -s "$FROM/jars" "$FROM/python" spark-3`)
			install.Env = append(install.Env, "FROM="+spark.Home())
			output(t, install)
			s.write(t, "spark-3/conf/spark-env.sh", "SPARK_LOCAL_IP=127.0.0.1 SPARK_SUBMIT_OPTS='-XX:TieredStopAtLevel=1 -Dspark.of.env=1' JAVA_HOME='"+spark.JavaHome()+"'")
			test(t, s)
		})
	}
}

func TestRealSparkGetsTheSameSettingsAsFromPlainSparkSubmit(t *testing.T) {
	withRealSpark(t, func(t *testing.T, s sandbox) {
		s.write(t, "site.jar", string(zipped(t, "marker")))
		s.write(t, "spark-3/conf/spark-defaults.conf", "spark.master yarn\nspark.submit.deployMode cluster\nspark.my.password theirs\n"+
			"spark.sql.session.timeZone Asia/Tokyo\nspark.driver.extraJavaOptions -Dspark.of.java=1\nspark.archives /missing.zip\n"+
			"spark.jars "+s.path("site.jar")+"\nspark.files "+s.path("data.txt"))
		s.write(t, "app.py", `import json, sys, pyspark
pyspark.SparkContext._ensure_initialized()
with open(sys.argv[1], "w") as out: json.dump(dict(pyspark.SparkConf().getAll()), out)`)
		settings := func() (p props) {
			data, err := os.ReadFile(s.path("out"))
			if err != nil || json.Unmarshal(data, &p) != nil {
				t.Fatalf("settings = %q, %v, want JSON", data, err)
			}
			for _, key := range []string{"spark.jars", "spark.repl.local.jars", "spark.files"} {
				files := slices.DeleteFunc(strings.Split(p[key], ","), func(uri string) bool { return path.Base(uri) == path.Base(PluginPath) })
				p[key] = path.Clean(strings.Join(files, ","))
			}
			delete(p, "spark.master")
			delete(p, "spark.app.submitTime")
			return p
		}
		output(t, s.shell(t, "spark-submit --master local --deploy-mode client --name t -c spark.my.password=mine -c spark.archives= "+
			"-c spark.mesos.driver.frameworkId=f app.py out"))
		want := settings()
		for name, form := range forms {
			output(t, s.driver(t, form, pluginAndSecret, props{"spark.archives": ""}))
			got := settings()
			for key, value := range want {
				if got[key] != value {
					t.Errorf("%s: %s = %q, want %q", name, key, got[key], value)
				}
			}
		}
	})
}

func TestSparkSubmitsEmptyListKeepsTheAgentsPythonFiles(t *testing.T) {
	got := output(t, newSandbox(t, printArguments).driver(t, props{"spark.master": "mesos://d:7077", "spark.submit.pyFiles": ""}))
	if strings.Contains(got, "pyFiles") {
		t.Errorf("arguments = %q, want no Python files", got)
	}
}

func TestNoDriverGetsTheNodesPasswordForZooKeeper(t *testing.T) {
	const master = "mesos://zk://mesos:hunter@22@zk1,zk2/mesos"
	for name, c := range map[string]struct {
		nodes, driver props
		leading, want string
	}{
		"by default":               {want: "--master mesos://zk://zk1,zk2/mesos "},
		"as the nodes' override":   {nodes: props{KeyDriverMaster: master}, want: "--master mesos://zk://zk1,zk2/mesos "},
		"with a private election":  {leading: "m2:5050", want: "--master mesos://m2:5050 "},
		"with the plug-in":         {nodes: props{KeyDriverMaster: PluginScheme}, leading: "m2:5050", want: "--master spark+mesos://n1:7077 "},
		"with a master of its own": {driver: props{KeyDriverMaster: "local"}, leading: "m2:5050", want: "--master local "},
	} {
		t.Run(name, func(t *testing.T) {
			nodes := conf(t, sparkconf.New(c.nodes).With(props{"spark.master": master}).Map())
			place := Placement{Nodes: []string{"http://n1:7077"}, LeadingMaster: c.leading}
			info := assert.Must(Task(nodes, describe(t, nodes, submission(c.driver)), place))
			assert.Contains(t, info.Command.GetValue(), c.want)
			assert.NotContains(t, string(assert.Must(info.Marshal())), "hunter")
		})
	}
}

func TestADriversOwnPasswordForZooKeeperIsASecretProperty(t *testing.T) {
	const master = "mesos://zk://reader:hunter22@zk1/mesos"
	s := submission(props{KeyDriverMaster: master})
	assert.NotContains(t, task(t, home(t), s).Command.GetValue(), "hunter22", "--master")
	assert.Equal(t, "spark.master", mustRun(t, s).Properties["spark.master"], master)
}
