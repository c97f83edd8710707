package e2e_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// sparkClient is one version of the real spark-submit.
type sparkClient struct {
	spark *sparkfixture.Spark
	conf  string
}

func newSparkClient(t *testing.T, spark *sparkfixture.Spark) *sparkClient {
	t.Helper()
	conf := t.TempDir()
	if err := os.WriteFile(filepath.Join(conf, "log4j2.properties"), []byte(clientLog), 0o600); err != nil {
		t.Fatal(err)
	}
	return &sparkClient{spark, conf}
}

// run runs spark-submit, which must exit with 0, and returns its output.
func (s *sparkClient) run(t *testing.T, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*waitTimeout)
	defer cancel()
	cmd := s.spark.Command(ctx, args...)
	cmd.Env = append(cmd.Env, "SPARK_CONF_DIR="+s.conf)
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	if code := cmd.ProcessState.ExitCode(); code != 0 {
		t.Errorf("spark-submit %q ended with status %d:\n%s", args, code, out)
	}
	return string(out)
}

var created = regexp.MustCompile(`Submission successfully created as (driver-\d{14}-\d+)\. Polling submission state`)

// submit submits SparkPi with the journal, and returns the id and the output.
func (s *sparkClient) submit(t *testing.T, master string, app []string, args ...string) (id, output string) {
	t.Helper()
	all := append([]string{
		"--master", master, "--deploy-mode", "cluster", "--conf", "spark.master.rest.enabled=true",
		"--driver-memory", "512m", "--class", sparkfixture.MainClass,
	}, args...)
	output = s.run(t, append(append(all, s.spark.AppJar()), app...)...)
	found := created.FindStringSubmatch(output)
	if found == nil {
		t.Fatalf("spark-submit to %s created nothing:\n%s", master, output)
	}
	return found[1], output
}

// sparkConf returns the properties with which drivers find this Spark on the
// agents, which run on this machine. The drivers are about their submission, so
// they need no executors; submitPi's has some.
func sparkConf(spark *sparkfixture.Spark) []string {
	return []string{"spark.mesos.executor.home=" + spark.Home(), "spark.home=" + spark.Home(), "spark.mesos.dispatcher.driverMaster=local[2]"}
}

// The spark-submit of Spark 3.5.1 submits a supervised SparkPi to a follower.
// Its first attempt fails, and the second one writes pi to its sandbox. Another
// driver, submitted with a spark:// URL, is queried and killed. The output must
// be the same as with Spark's own dispatcher.
func TestRealSparkSubmit3SubmitsQueriesAndKillsOnEachMesos(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		opts.Conf = sparkConf(spark)
		c := start(t, opts)
		client, u := newSparkClient(t, spark), newUser(t)
		follower := (c.ready(t) + 1) % 3
		mesos, journal := "mesos://"+address(c.rest(follower)), filepath.Join(c.dir, "pi")

		pi, output := client.submit(t, mesos, []string{"4", "0", journal, journal + "-marker"}, "--supervise", "--name", "Pi, twice")
		expect(t, output,
			`^INFO RestSubmissionClient: Submitting a request to launch an application in `+mesos+`\.$`,
			`^INFO RestSubmissionClient: Submission successfully created as `+pi+`\. Polling submission state\.\.\.$`,
			`^INFO RestSubmissionClient: Submitting a request for the status of submission `+pi+` in `+mesos+`\.$`,
			`^INFO RestSubmissionClient: State of driver `+pi+` is now (QUEUED|RUNNING)\.$`,
			`^INFO RestSubmissionClient: Server responded with CreateSubmissionResponse:\n\{\n  "action" : "CreateSubmissionResponse",\n  "serverSparkVersion" : "3\.5\.1",\n  "submissionId" : "`+pi+`",\n  "success" : true\n\}$`)

		sparkURL := "spark://" + address(c.rest(c.ready(t)))
		long, output := client.submit(t, sparkURL, []string{"2", "300", journal + "-long"})
		expect(t, output, `in `+sparkURL+`\.$`, `"submissionId" : "`+long+`"`)
		c.waitState(t, u, long, "RUNNING")
		// This client only reports errors, including responses that it does not
		// understand.
		for _, verb := range []string{"--status", "--kill"} {
			if output := client.run(t, "--master", mesos, verb, long); strings.Contains(output, "ERROR") || strings.Contains(output, "Error") {
				t.Errorf("want no error from spark-submit %s, got:\n%s", verb, output)
			}
		}
		c.waitState(t, u, long, "KILLED")

		d := c.waitState(t, u, pi, "FINISHED", "FAILED", "ERROR", "LOST", "KILLED")
		notes, err := os.ReadFile(journal)
		if err != nil {
			t.Fatal(err)
		}
		if d.State != "FINISHED" {
			t.Fatalf("the driver's state: got %s, want FINISHED; %+v\njournal:\n%s", d.State, d, notes)
		}
		if len(d.Attempts) != 2 {
			t.Fatalf("the driver's attempts: got %+v, want 2\njournal:\n%s", d.Attempts, notes)
		}
		assert.Equal(t, "the driver's name", d.Name, "Pi, twice")
		if !regexp.MustCompile(`^start (\d+) \d+\nfail \d+ \d+\nstart \d+ \d+\nend \d+ \d+\n$`).Match(notes) {
			t.Errorf("the journal: got %q, want the lines start, fail, start and end", notes)
		}
		if out := c.shell(t, "ha-dispatcher logs "+pi, true); !strings.Contains(out, "Pi is roughly 3.14") {
			t.Errorf("stdout:\n%s", out)
		}
	})
}

// The client of Spark 4 knows only spark:// URLs. But it accepts several
// masters, which it tries in turn: here, the first node is dead.
func TestRealSparkSubmit4FailsOverByItself(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require4(t)
	c := start(t, devcluster.Options{Conf: sparkConf(spark)})
	client, u := newSparkClient(t, spark), newUser(t)
	dead := c.ready(t) // the leader
	if err := c.Kill(dead); err != nil {
		t.Fatal(err)
	}
	hosts := []string{address(c.rest(dead)), address(c.rest((dead + 1) % 3)), address(c.rest((dead + 2) % 3))}
	master := "spark://" + strings.Join(hosts, ",")
	id, output := client.submit(t, master, []string{"2", "300"})
	expect(t, output,
		`^WARN RestSubmissionClient: Unable to connect to server spark://`+regexp.QuoteMeta(hosts[0])+`\.$`,
		`Submission successfully created as `+id, `State of driver `+id+` is now (SUBMITTED|RUNNING)`)
	c.restart(t, dead)
	c.ready(t)
	c.waitState(t, u, id, "RUNNING")
	one := "spark://" + hosts[1]
	if output := client.run(t, "--master", one, "--status", id); strings.Contains(output, "rror") {
		t.Errorf("--status:\n%s", output) // it prints nothing unless there is an error
	}
	expect(t, client.run(t, "--master", one, "--kill", id), "^"+id+` is killed successfully\.$`)
	c.waitState(t, u, id, "KILLED")
}

// installations creates, in the current directory, an unpacked distribution, a link to it, a read-only one with
// spaces in its path, and what pip installs. Their Java runs Spark's launcher, and only records the driver's command.
const installations = `
unpack() { mkdir -p "$1/jars"; cp -R "$SPARK/bin" "$1"; ln -s "$SPARK"/jars/* "$1/jars"; touch "$1/RELEASE"; }
unpack spark; ln -s "$SPARK/python" spark; mkdir spark/conf; touch spark/conf/spark-env.sh.template; ln -s spark current
unpack 'my spark'; mkdir 'my spark/conf'; echo 'spark.app.name mine' > 'my spark/conf/spark-defaults.conf'; chmod a-w 'my spark' 'my spark/conf'
unpack venv/lib/pyspark; ln -s "$SPARK"/python/pyspark/* venv/lib/pyspark
cp -R "$SPARK/bin" venv; cp "$SPARK/python/pyspark/find_spark_home.py" venv/bin
printf '#!/bin/sh\nPYTHONPATH=%s exec %s "$@"\n' "$PWD/venv/lib:$(echo "$SPARK"/python/lib/py4j*)" "$(command -v python3)" > venv/bin/python3
echo 'import pyspark; pyspark.SparkContext()' > app.py
mkdir -p jdk/bin; cat > jdk/bin/java <<END
#!/bin/sh
for word; do case \$word in -XX:ArchiveClassesAtExit=*-launcher) name=\${word#*=}; rm -r "\${name%-launcher}"-*; exit ;; esac; done
case \$* in *launcher.Main*) exec "$JDK/bin/java" -XX:TieredStopAtLevel=1 "\$@" ;; esac
{ printf '%s\n' "\$0" "\$@"; env; } > "\$SEEN"; exit 1
END
chmod +x jdk/bin/java venv/bin/python3
`

// With `ha-dispatcher spark` in front, Spark's scripts and launcher build the same command and environment as
// without, apart from the master and the plug-in.
func TestRealSparkCommandChangesNothingElse(t *testing.T) {
	t.Parallel()
	const (
		nodes    = "spark+mesos://127.0.0.1:1,127.0.0.1:2"
		submit   = "spark/bin/spark-submit app.py"
		defaults = " >> spark/conf/spark-defaults.conf;"
		sparkEnv = " >> spark/conf/spark-env.sh;"
	)
	cases := []struct {
		name, before, command string
		ownMaster, client     bool // no master is added; nor is the plug-in
		says                  string
		spark3                bool
	}{
		{name: "only templates"},
		{name: "Spark 3", before: "touch spark/conf/hive-site.xml;", spark3: true},
		{name: "a link", before: "touch spark/conf/log4j2.properties; PATH=$PWD/current/bin:$PATH;", command: "spark-submit app.py"},
		{name: "read-only, with spaces", command: "'my spark/bin/spark-submit' app.py 'an argument' --master local"},
		{name: "another Spark in PATH", before: "PATH=$PWD/venv/bin:$PATH; touch spark/conf/hive-site.xml;"},
		{name: "pip", before: "PATH=$PWD/venv/bin:$PATH;", command: "spark-submit app.py"},
		{name: "the Python of a venv", before: "mkdir -p venv/lib/pyspark/conf; touch venv/lib/pyspark/conf/hive-site.xml;", command: "venv/bin/python3 app.py"},
		{name: "pyspark", before: "echo SPARK_DIST_CLASSPATH=/opt/hadoop" + sparkEnv, command: "spark/bin/pyspark", spark3: true},
		{name: "spark-shell", command: "spark/bin/spark-shell -I init.scala"},
		{name: "directories", before: "mkdir -p etc/hadoop; export SPARK_CONF_DIR=$PWD/etc HADOOP_CONF_DIR=$PWD/etc/hadoop name=mine value=mine;"},
		{name: "a script that chooses the directory", before: "mkdir -p etc; echo SPARK_DIST_CLASSPATH=/a > etc/spark-env.sh;", command: "sh -c 'SPARK_CONF_DIR=$PWD/etc " + submit + "'"},
		{name: "spark-env.sh", before: `mkdir -p other; echo spark.driver.memory 3g > other/spark-defaults.conf; echo "set -e; JAVA_HOME=$JAVA_HOME SPARK_CONF_DIR=$PWD/other` +
			` SPARK_SUBMIT_OPTS=-Dmine SPARK_LAUNCHER_OPTS=-XX:+UseG1GC SPARK_DIST_CLASSPATH=\${SPARK_DIST_CLASSPATH:-/opt/hadoop}"` + sparkEnv + "JAVA_HOME=/nonexistent;"},
		{name: "a collector for all JVMs", before: "export JAVA_TOOL_OPTIONS=-XX:+UseG1GC;", command: "venv/bin/python3 app.py"},
		{name: "jars", before: `printf 'spark.driver.extraClassPath /a.jar\nspark.jars /b.jar\n# spark.master local\nspark.master.rest.enabled true'` + defaults},
		{name: "an older plug-in", before: "jar cf spark/jars/ha-dispatcher-spark.jar app.py;", says: "Remove that file"},
		{name: "an old mesos://", before: "echo spark.master mesos://zk://old:2181/mesos" + defaults, says: "not from mesos://zk://old:2181/mesos (spark.master in /"},
		{name: "yarn without Hadoop", before: `printf ' spark.master = yarn \r\n'` + defaults, command: "spark/bin/pyspark", says: "not from yarn (", spark3: true},
		{name: "an old MASTER in spark-env.sh", before: "echo MASTER=mesos://old:5050" + sparkEnv, says: "not from mesos://old:5050 (MASTER in"},
		{name: "MASTER in the environment", before: "export MASTER=local;"},
		{name: "a spark-env.sh that replaces BASH_ENV", before: "echo BASH_ENV=/dev/null" + sparkEnv, command: "spark/bin/pyspark"},
		{name: "a script that replaces BASH_ENV", command: "bash -c 'export BASH_ENV=/dev/null; " + submit + "'"},
		{name: "yarn", before: "export HADOOP_CONF_DIR=/etc/hadoop; echo spark.master=yarn" + defaults, ownMaster: true, says: "pass --master " + nodes},
		{name: "MASTER in spark-env.sh", before: "echo MASTER=local" + sparkEnv, command: "spark/bin/pyspark", ownMaster: true, says: "Spark uses local (MASTER in"},
		{name: "a properties file", before: "echo spark.master:local > mine;", command: "spark/bin/spark-submit --properties-file=mine app.py", ownMaster: true, says: "(spark.master in mine)"},
		{name: "a properties file hides the defaults", before: "touch empty; echo spark.master local" + defaults, command: "spark/bin/spark-submit --properties-file empty app.py"},
		{name: "--master", before: "echo spark.master yarn" + defaults, command: "spark/bin/spark-sql -e 'select 1' --master local", ownMaster: true},
		{name: "cluster mode", before: "echo spark.master mesos://old:7077" + defaults, command: "spark/bin/spark-submit --deploy-mode cluster app.py", ownMaster: true, says: "ha-dispatcher submit", spark3: true},
		{name: "SPARK_REMOTE", before: "export SPARK_REMOTE=sc://127.0.0.1:1;", client: true},
		{name: "--remote", command: "spark/bin/spark-submit --verbose --remote sc://127.0.0.1:1 app.py", client: true, spark3: true},
		{name: "spark.remote", before: "echo spark.remote sc://127.0.0.1:1" + defaults, client: true},
	}
	// Each of Spark's scripts repeats an option in SPARK_BEELINE_OPTS.
	ours := regexp.MustCompile(`^(BASH_ENV|MASTER|SPARK_BEELINE_OPTS|HA_DISPATCHER_\w+|SPARK_LAUNCHER_OPTS|PYSPARK_SUBMIT_ARGS|_PYSPARK_DRIVER_CONN_INFO_PATH|SEEN|_)=|^SPARK_DIST_CLASSPATH=$|^--conf$`)
	plugin := regexp.MustCompile(`:?(/var/tmp/ha-dispatcher-\d+/spark-\w+\.jar)`)
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			spark := sparkfixture.Require4(t)
			if c.spark3 {
				spark = sparkfixture.Require(t)
			}
			dir, command := t.TempDir(), cmp.Or(c.command, submit)
			cmd := fixture.Command(t.Context(), "bash", "-ec", installations+c.before+"set +e; trap 'chmod -R u+w my*' EXIT\n"+
				"SEEN=$PWD/alone "+command+"\nSEEN=$PWD/with "+binary(t)+" spark --server 127.0.0.1:1,127.0.0.1:2 "+command)
			cmd.Dir = dir
			cmd.Env = []string{"PATH=" + os.Getenv("PATH") + ":" + spark.JavaHome() + "/bin", "HOME=" + os.Getenv("HOME"), "XDG_CONFIG_HOME=" + dir, "PYSPARK_DRIVER_PYTHON_OPTS=-i",
				"SPARK=" + spark.Home(), "JDK=" + spark.JavaHome(), "JAVA_HOME=" + dir + "/jdk"}
			out, _ := cmd.CombinedOutput() // the stand-in for the driver fails
			read := func(file string) string {
				text, err := os.ReadFile(filepath.Join(dir, file))
				if err != nil {
					t.Fatalf("read what the driver recorded: %v\noutput:\n%s", err, out)
				}
				return string(text)
			}
			alone, with := read("alone"), read("with")
			if added := strings.Contains(with, "\nspark.master="+nodes+"\n"); added == (c.ownMaster || c.client) {
				t.Errorf("the nodes are the master: %v", added)
			}
			_, classPath, _ := strings.Cut(with, "\n-cp\n")
			classPath, _, _ = strings.Cut(classPath, "\n")
			if jar := plugin.FindStringSubmatch(classPath); (jar == nil) != c.client {
				t.Errorf("the class path: %s", classPath)
			}
			if said := strings.Count(string(out), "ha-dispatcher: "); said != min(len(c.says), 1) || !strings.Contains(string(out), c.says) {
				t.Errorf("want %q, once, in\n%s", c.says, out)
			}
			rest := func(text string) []string {
				text = strings.ReplaceAll(plugin.ReplaceAllString(text, ""), "\nspark.master="+nodes+"\n", "\n")
				return slices.DeleteFunc(strings.Split(text, "\n"), ours.MatchString)
			}
			for _, pair := range [][2][]string{{rest(alone), rest(with)}, {rest(with), rest(alone)}} {
				for _, line := range pair[0] {
					if !slices.Contains(pair[1], line) {
						t.Errorf("only one of the drivers has %q", line)
					}
				}
			}
		})
	}
}

// sparkCommand runs a script of bash behind `ha-dispatcher spark`, and returns its output.
func sparkCommand(t *testing.T, script string, env ...string) string {
	t.Helper()
	cmd := fixture.Command(t.Context(), binary(t), "spark", "--server", "127.0.0.1:1", "bash", "-euc", script)
	cmd.Env = append(env, "PATH="+filepath.Dir(binary(t))+":"+os.Getenv("PATH"), "XDG_CONFIG_HOME=/nonexistent")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("'ha-dispatcher spark' failed to run %q: %v\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

func TestSparkCommandSetsNoVariableOfSpark(t *testing.T) {
	if out := sparkCommand(t, `env | grep -E '^(SPARK|PYSPARK|MASTER)'`, "SPARK_CONF_DIR=/etc/spark"); out != "SPARK_CONF_DIR=/etc/spark" {
		t.Errorf("Spark's variables = %q, want only SPARK_CONF_DIR=/etc/spark", out)
	}
}

// Wrappers pass $MASTER to spark-submit. Clients of Spark Connect must not inherit it.
func TestScriptsBehindTheSparkCommandSeeTheMaster(t *testing.T) {
	const show = `echo "${0##*/} ${MASTER:-local} [$1] [$2] $(printenv MASTER)"`
	const nodes = "spark+mesos://127.0.0.1:1"
	dir := t.TempDir()
	for name, shebang := range map[string]string{"bash": "#!/usr/bin/env bash\n", "sh": "#!/bin/sh -eu\n", "bare": ""} {
		assert.NoError(t, os.MkdirAll(filepath.Join(dir, name), 0o700))
		assert.NoError(t, os.WriteFile(filepath.Join(dir, name, "my job"), []byte(shebang+show), 0o700))
	}
	for _, outer := range [][]string{nil, {"MASTER=mesos://old:5050"}} {
		for _, command := range [][]string{{"bash/my job"}, {"sh/my job"}, {"bare/my job"}, {"sh", "bare/my job"}, {"sh", "-c", show, "my job"}} {
			cmd := fixture.Command(t.Context(), binary(t), slices.Concat([]string{"spark", "--server", "127.0.0.1:1"}, command, []string{"", "a b"})...)
			cmd.Dir, cmd.Env = dir, append([]string{"PATH=" + os.Getenv("PATH"), "XDG_CONFIG_HOME=/nonexistent"}, outer...)
			want := "my job " + nodes + " [] [a b] " + strings.Repeat(nodes, len(outer)) + "\n"
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%q with %q: got the error %v, want none; output: %q", command, outer, err, out)
			} else if string(out) != want {
				t.Errorf("the output of %q with %q: got %q, want %q", command, outer, out, want)
			}
		}
	}
}

func TestSparkCommandReadsAStartupFileThatAScriptNames(t *testing.T) {
	file := filepath.Join(t.TempDir(), "modules")
	assert.NoError(t, os.WriteFile(file, []byte("echo read"), 0o600))
	const script = `export BASH_ENV=$FILE; ! false | true || echo "${PIPESTATUS[0]}"; echo last; echo "$_"; bash -c 'echo "$MASTER"'`
	const want = "1\nlast\nlast\nread\nspark+mesos://127.0.0.1:1"
	if out := sparkCommand(t, script, "FILE="+file); out != want {
		t.Errorf("the script printed %q, want %q", out, want)
	}
}

func TestSparkCommandKeepsTheStartupFileOfBash(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "my env"), []byte("echo read"), 0o600); err != nil {
		t.Fatal(err)
	}
	if out := sparkCommand(t, `ha-dispatcher spark bash -c 'echo inner'`, "BASH_ENV=$HOME/my env", "HOME="+dir); out != "read\nread\ninner" {
		t.Errorf("the nested shells printed %q, want the lines read, read and inner", out)
	}
}

func TestSparkCommandUsesItsOwnPlugin(t *testing.T) {
	const show = `echo "$HA_DISPATCHER_SPARK_JAR"`
	newer, err := os.CreateTemp(filepath.Dir(sparkCommand(t, show)), "spark-*.jar")
	if err != nil {
		t.Fatal(err)
	}
	defer os.Remove(newer.Name())
	defer newer.Close()
	if jar, err := os.ReadFile(sparkCommand(t, show)); err != nil {
		t.Errorf("reading the jar: got the error %v, want none", err)
	} else if !bytes.Equal(jar, sparkplugin.Jar) {
		t.Errorf("the jar: got another one of %d bytes, want the built-in one of %d", len(jar), len(sparkplugin.Jar))
	}
}

// The Java program and the commands for Spark Connect in applications.md run as printed, except for the addresses.
func TestRealJavaAndSparkConnectExamplesRunAsPrinted(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require4(t)
	pythonPath := fixture.Require(t, func() (string, error) { return spark.ConnectPath(t.Context()) })
	_, info, _ := startDev(t)
	dir, connect := t.TempDir(), netutil.ReserveAddr(t)
	here := strings.NewReplacer("h1:7077", address(info.Nodes[0].REST), "h2:7077", address(info.Nodes[1].REST), "h3:7077", address(info.Nodes[2].REST), "localhost:15002", connect)
	printed := func(text string) string {
		t.Helper()
		for _, block := range blocks(t, "../../../docs/applications.md") {
			if strings.Contains(block, text) {
				return here.Replace(block)
			}
		}
		t.Fatalf("the manual has no block with %q", text)
		return ""
	}
	_, connectPort, _ := strings.Cut(connect, ":")
	properties := []string{
		"spark.driver.host=127.0.0.1", "spark.ui.enabled=false", "spark.executor.instances=1", "spark.executor.memory=600m",
		"spark.executorEnv.JAVA_HOME=" + spark.JavaHome(), "spark.executorEnv.SPARK_LOCAL_IP=127.0.0.1",
		"spark.connect.grpc.binding.address=127.0.0.1", "spark.connect.grpc.binding.port=" + connectPort,
	}
	for name, text := range map[string]string{
		"Count.java": printed("class Count"),
		"client.py":  printed(".remote("),
		// as in an installation that has used Spark's own backend
		"spark-defaults.conf": "spark.master mesos://127.0.0.1:1\n" + strings.Join(properties, "\n"),
		"spark-env.sh":        "SPARK_DIST_CLASSPATH=/nonexistent/hadoop",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	shell := func(ctx context.Context, script string, env ...string) *exec.Cmd {
		cmd := fixture.Command(ctx, "bash", "-euc", script)
		cmd.Dir = dir
		cmd.Env = append(append(spark.Env(), env...), "HA_DISPATCHER_SERVERS="+info.Nodes[0].REST,
			"PATH="+strings.Join([]string{filepath.Dir(binary(t)), filepath.Dir(spark.SubmitPath()), filepath.Join(spark.JavaHome(), "bin"), os.Getenv("PATH")}, ":"))
		return cmd
	}
	prints := func(want, script string, env ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		if out, err := shell(ctx, script, env...).CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("%s\n%v; want %q in\n%s", script, err, want, out)
		}
	}

	prints("even: 2\n", printed("javac "), "JDK_JAVA_OPTIONS=-D"+strings.Join(properties, " -D"))

	var log testutil.LogBuffer
	ctx, stop := context.WithCancel(t.Context())
	server := shell(ctx, printed("SparkConnectServer"), "SPARK_CONF_DIR="+dir)
	server.Stdout, server.Stderr = &log, &log
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	var failure error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		failure = server.Wait()
	}()
	defer func() {
		stop()
		if <-ended; t.Failed() {
			t.Logf("the server has written:\n%s", log.String())
		}
	}()
	eventually(t, "the server of Spark Connect listens", func() string {
		select {
		case <-ended:
			t.Fatal("the server has ended:", failure)
		default:
		}
		conn, err := net.Dial("tcp", connect)
		if err != nil {
			return err.Error()
		}
		conn.Close()
		return ""
	})
	prints("even: 500\n", "ha-dispatcher spark python3 client.py", "PYTHONPATH="+pythonPath) // the command does a client no harm
	prints("SparkConnectServer", "ha-dispatcher apps")
}

func TestRealSparkSubmitFailsWithTheReasonOfARefusal(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{Nodes: 1, Conf: []string{"spark.mesos.maxDrivers=1"}})
	c.ready(t)
	c.shell(t, "ha-dispatcher submit --cores 999 --command true", true)
	node := address(c.rest(0))
	for master, spark := range map[string]*sparkfixture.Spark{
		"mesos://" + node: sparkfixture.Require(t), "spark://" + node: sparkfixture.Require4(t),
	} {
		for conf, reason := range map[string]string{
			"spark.a=b":                      "Already reached maximum submission size",
			"spark.mesos.dispatcher.queue=x": "this queue is not declared",
		} {
			out, err := spark.Command(t.Context(), "--master", master, "--deploy-mode", "cluster", "--conf", "spark.master.rest.enabled=true",
				"--conf", conf, "--class", sparkfixture.MainClass, spark.AppJar()).CombinedOutput()
			if !errors.As(err, new(*exec.ExitError)) || !bytes.Contains(out, []byte(reason)) {
				t.Errorf("Spark %s with %s: got %v, want a failure with %q in:\n%s", spark.Version(), conf, err, reason, out)
			}
		}
	}
}

func TestRealSparkSubmitPassesOverANodeOutsideTheCluster(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require4(t)
	c := start(t, devcluster.Options{Conf: sparkConf(spark)})
	leader := c.ready(t)
	removed := (leader + 1) % 3
	c.shell(t, fmt.Sprintf("ha-dispatcher cluster remove n%d", removed+1), true)
	_, output := newSparkClient(t, spark).submit(t, "spark://"+address(c.rest(removed))+","+address(c.rest(leader)), []string{"2", "0"})
	assert.Contains(t, output, "Unable to connect to server spark://"+address(c.rest(removed)))
}
