package launch

import (
	"encoding/json"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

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
			file, err := ReadConf(strings.NewReader(output(t, s.shell(t, "cat "+secretsFile))))
			if diff := cmp.Diff(props{"spark.jars": "/site.jar", "spark.my.password": "mine"}, file.Map()); diff != "" || err != nil {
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
