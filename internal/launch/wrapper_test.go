package launch

import (
	"os"
	"os/user"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskuser"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const (
	startSpark = `"$MESOS_SANDBOX"/spark-3/bin/spark-submit`
	useSite    = `export SPARK_CONF_DIR="$MESOS_SANDBOX/site"; `
)

// wrap installs a site's spark-submit, and a spark-defaults.conf in each place where one might be looked for.
// The wrapper and spark-env.sh record their runs.
func (s sandbox) wrap(t *testing.T, shell, script string) {
	t.Helper()
	s.write(t, "usr/bin/spark-submit", "#!"+shell+"\necho wrapper >>runs\n"+script+"\n")
	for _, dir := range []string{"usr/conf", "spark-3/conf", "site"} {
		s.write(t, dir+"/spark-defaults.conf", "spark.my.password theirs\nspark.from "+dir+"\nspark.jars local:/"+dir+".jar")
		s.write(t, dir+"/spark-env.sh", "echo spark-env.sh >>runs")
	}
}

func (s sandbox) read(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(s.path(name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// lastOption returns the value of an option that Spark would use.
func lastOption(args []string, name string) string {
	for i, arg := range slices.Backward(args) {
		if arg == name {
			return args[i+1]
		}
	}
	return ""
}

func TestAWrapperRunsOnceAndKeepsItsSettings(t *testing.T) {
	const ownFile = "printf 'spark.from own\\nspark.jars local:/own.jar' >own; "
	for name, tc := range map[string]struct {
		shell, script string
		sparkClass    string // a wrapper of spark-class, which is renamed to spark-class.real
		from          string // where the settings come from
		jars          string // by default, those of the settings
	}{
		"exec":              {script: "exec " + startSpark + ` "$@"`, from: "spark-3/conf"},
		"no exec":           {script: startSpark + ` "$@" || exit`, from: "spark-3/conf"},
		"SPARK_CONF_DIR":    {script: useSite + startSpark + ` "$@"`, from: "site"},
		"a strict bash":     {shell: "/bin/bash -eux", script: "IFS=:; " + useSite + startSpark + ` "$@"`, from: "site"},
		"a descriptor":      {script: "exec 9>>runs 3>&-; " + startSpark + ` "$@"`, from: "spark-3/conf"},
		"its own --conf":    {script: startSpark + ` --conf spark.x=1 "$@"`, from: "spark-3/conf"},
		"its own file":      {script: ownFile + startSpark + ` --properties-file own "$@"`, from: "own"},
		"its own file, =":   {script: ownFile + startSpark + ` --properties-file=own "$@"`, from: "own"},
		"its own --jars":    {script: startSpark + ` --jars '/a&b' "$@"`, from: "spark-3/conf", jars: "/a&b"},
		"its own jars":      {script: startSpark + ` --conf spark.jars=/a,/b "$@"`, from: "spark-3/conf", jars: "/a,/b"},
		"a later argument":  {script: startSpark + ` "$@" --properties-file site/spark-defaults.conf`, from: "spark-3/conf"},
		"BASH_ENV is unset": {script: "unset BASH_ENV; " + useSite + startSpark + ` "$@"`, from: "usr/conf"},
		"it extends --jars": {
			shell:  "/bin/bash",
			script: `for a; do [ "$o" = --jars ] && a+=,/a; all+=("$a") o=$a; done; ` + startSpark + ` "${all[@]}"`,
			from:   "spark-3/conf", jars: "local:/spark-3/conf.jar,/a",
		},
		"spark-class is wrapped": {
			script:     startSpark + ` "$@"`,
			sparkClass: "#!/bin/bash\nset -eu; echo spark-class >>runs; " + useSite + `"$0.real" "$@"`,
			from:       "site",
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSandbox(t, printArguments)
			if tc.shell == "" {
				tc.shell = "/bin/sh"
			}
			s.wrap(t, tc.shell, tc.script)
			runs := "wrapper\nspark-env.sh\n"
			if tc.sparkClass != "" {
				s.write(t, "spark-3/bin/spark-class.real", s.read(t, "spark-3/bin/spark-class"))
				s.write(t, "spark-3/bin/spark-class", tc.sparkClass)
				runs = "wrapper\nspark-class\nspark-env.sh\n"
			}
			out := output(t, s.driver(t, forms["wrapper"], pluginAndSecret))
			if got := s.read(t, "runs"); got != runs {
				t.Errorf("runs = %q, want %q", got, runs)
			}
			want := props{"spark.from": tc.from, "spark.jars": "local:/" + tc.from + ".jar", "spark.my.password": "mine"}
			if tc.jars == "" {
				tc.jars = want["spark.jars"]
			}
			if got := lastOption(strings.Split(out, "\n"), "--jars"); got != "./ha-dispatcher-spark.jar,"+tc.jars || strings.Contains(out, "mine") {
				t.Errorf("arguments = %q, want the plug-in, %s and no secret", out, tc.jars)
			}
			file, err := sparkconf.ParseProperties(strings.NewReader(s.read(t, SecretsFile)))
			if diff := cmp.Diff(want, file); diff != "" || err != nil {
				t.Errorf("properties file: error %v, difference (-want +got):\n%s", err, diff)
			}
			if info, err := os.Stat(s.path(SecretsFile)); err != nil || info.Mode().Perm() != 0o600 {
				t.Errorf("properties file: %v, %v, want mode 0600", info, err)
			}
		})
	}
}

func TestAWrapperNeverSeesAFailedJobSucceed(t *testing.T) {
	for _, p := range []props{{KeyDriverMaster: PluginScheme}, {"spark.my.password": "mine"}, pluginAndSecret} {
		s := newSandbox(t, "exit 3")
		s.wrap(t, "/bin/sh", startSpark+` "$@" || exit; echo published >>runs`)
		cmd := s.driver(t, forms["wrapper"], p)
		err := cmd.Run()
		if got := s.read(t, "runs"); got != "wrapper\nspark-env.sh\n" || cmd.ProcessState.ExitCode() != 3 {
			t.Errorf("with %v: runs = %q, %v, want one that exits with status 3", p, got, err)
		}
	}
}

func TestASparkSubmitWithoutSparkClassGetsTheSettingsAroundIt(t *testing.T) {
	s := newSandbox(t, "")
	s.wrap(t, "/bin/sh", `echo "$@"; cat `+SecretsFile)
	got := output(t, s.driver(t, forms["wrapper"], pluginAndSecret))
	if !strings.Contains(got, "-spark.jar,local:/usr/conf.jar ") || !strings.Contains(got, "spark.from usr/conf") {
		t.Errorf("arguments and properties = %q, want those of usr/conf", got)
	}
}

func TestTheDriverGetsTheAgentsBashEnv(t *testing.T) {
	const printHook = `env | grep -e ^BASH_ENV -e ^ha_dispatcher_; grep spark.from ` + SecretsFile
	for _, tc := range []struct{ variable, script, want string }{
		{"", "", "spark.from spark-3/conf\n"},
		{"missing", "", "BASH_ENV=missing\nspark.from spark-3/conf\n"},
		{"$MESOS_SANDBOX/rc", useSite, "BASH_ENV=$MESOS_SANDBOX/rc\nspark.from site\n"},
		{"./rc", useSite + "unset BASH_ENV", "spark.from site\n"},
		{"./rc", useSite + "set -o noclobber", "BASH_ENV=./rc\nspark.from site\n"},
		{"~/rc", useSite, "BASH_ENV=~/rc\nspark.from site\n"},
		{"./rc", useSite + "set -e; [ -f missing ] && . missing", "BASH_ENV=./rc\nspark.from site\n"},
	} {
		s := newSandbox(t, printHook)
		s.wrap(t, "/bin/sh", startSpark+` "$@"`)
		s.write(t, "rc", tc.script)
		cmd := s.driver(t, forms["wrapper"], pluginAndSecret)
		cmd.Env = append(cmd.Env, "BASH_ENV="+tc.variable, "HOME="+s.path(""))
		if got := output(t, cmd); got != tc.want {
			t.Errorf("with BASH_ENV=%s: got %q, want %q", tc.variable, got, tc.want)
		}
	}
}

func TestTheAgentsBashEnvCanStopTheDriver(t *testing.T) {
	s := newSandbox(t, "echo started")
	s.wrap(t, "/bin/sh", startSpark+` "$@"`)
	s.write(t, "rc", `case $0 in */spark-class) set -e; test -d missing; true; esac`)
	cmd := s.driver(t, forms["wrapper"], pluginAndSecret)
	cmd.Env = append(cmd.Env, "BASH_ENV=./rc")
	if out, err := cmd.Output(); err == nil {
		t.Errorf("output = %q, want the driver to fail", out)
	}
}

func TestAWrappersEditsOfThePropertiesStay(t *testing.T) {
	s := newSandbox(t, "cat "+SecretsFile)
	edit := `{ echo spark.added 1; grep -v '^#' ` + SecretsFile + `; } >edited; cat edited >` + SecretsFile + "; "
	s.wrap(t, "/bin/sh", edit+startSpark+` "$@"`)
	file, err := sparkconf.ParseProperties(strings.NewReader(output(t, s.driver(t, forms["wrapper"], pluginAndSecret))))
	if err != nil || file["spark.added"] != "1" || file["spark.my.password"] != "mine" {
		t.Errorf("properties = %v, %v, want the wrapper's line and the secret", file, err)
	}
}

func TestASecondRunInASandboxGetsTheSettingsToo(t *testing.T) {
	s := newSandbox(t, "cat "+SecretsFile)
	s.wrap(t, "/bin/sh", startSpark+` "$@"`)
	for range 2 {
		if got := output(t, s.driver(t, forms["wrapper"], pluginAndSecret)); !strings.Contains(got, "spark.from spark-3/conf") {
			t.Errorf("properties = %q, want those of spark-3/conf", got)
		}
	}
}

func TestBashInPosixModeGetsTheSettingsAroundSparkSubmit(t *testing.T) {
	s := newSandbox(t, "cat "+SecretsFile)
	s.wrap(t, "/bin/sh", startSpark+` "$@"`)
	cmd := s.driver(t, forms["wrapper"], pluginAndSecret)
	cmd.Env = append(cmd.Env, "POSIXLY_CORRECT=1")
	if got := output(t, cmd); !strings.Contains(got, "spark.from usr/conf") {
		t.Errorf("properties = %q, want those of usr/conf", got)
	}
}

func TestRealSparkRunsOnceBehindAWrapper(t *testing.T) {
	withRealSpark(t, func(t *testing.T, s sandbox) {
		env := s.read(t, "spark-3/conf/spark-env.sh")
		s.wrap(t, "/bin/sh", `export SPARK_CONF_DIR=$MESOS_SANDBOX/etc; `+startSpark+` --properties-file own "$@" && echo published >>runs`)
		s.write(t, "etc/spark-env.sh", env+"; echo spark-env.sh >>runs; "+useSite)
		s.write(t, "own", "spark.own 1")
		s.write(t, "app.py", `import os, pyspark
pyspark.SparkContext._ensure_initialized()
get = pyspark.SparkConf().get
print(get("spark.from"), get("spark.own"), get("spark.my.password"), get("spark.jars").split(",")[1:], os.getenv("BASH_ENV"))`)
		got := output(t, s.driver(t, forms["wrapper"], pluginAndSecret))
		if want := "site 1 mine ['local:/site.jar'] None\n"; !strings.Contains(got, want) {
			t.Errorf("output = %q, want %q", got, want)
		}
		if got, want := s.read(t, "runs"), "wrapper\nspark-env.sh\npublished\n"; got != want {
			t.Errorf("runs = %q, want %q", got, want)
		}
	})
}

func TestOnlyADriverWithoutAHomeGetsThatOfItsUser(t *testing.T) {
	me, err := user.Current()
	assert.NoError(t, err)
	const printHome = `printenv HOME`
	for _, tc := range []struct {
		name       string
		properties props
		agent      []string
		want       string
	}{
		{"Spark", nil, nil, me.HomeDir},
		{"a command", props{KeyCommand: printHome}, nil, me.HomeDir},
		{"a placeholder", props{KeyCommand: "printenv CACHE", "spark.mesos.driverEnv.CACHE": "{{HOME}}"}, nil, me.HomeDir},
		{"set by the user", props{"spark.mesos.driverEnv.HOME": "/my home"}, nil, "/my home"},
		{"set by the agent", nil, []string{"HOME=/agent"}, "/agent"},
		{"empty", nil, []string{"HOME="}, ""},
	} {
		cmd := newSandbox(t, printHome).driver(t, forms["home"], tc.properties)
		cmd.Env = append(cmd.Env, tc.agent...)
		assert.Equal(t, tc.name+": HOME", output(t, cmd), tc.want+"\n")
	}
}

func TestAHomeThatDoesNotExistIsNotSet(t *testing.T) {
	s := newSandbox(t, "")
	script := strings.Replace(taskuser.DefaultHome, "~$user", s.path("missing"), 1) + `echo "${HOME-unset}"`
	assert.Equal(t, "HOME", output(t, s.shell(t, script)), "unset\n")
}
