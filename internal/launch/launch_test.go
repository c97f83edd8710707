package launch

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskuser"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

type props = map[string]string

func conf(t *testing.T, p props) DispatcherConf {
	t.Helper()
	c, err := ParseDispatcherConf(sparkconf.New(p), "")
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func home(t *testing.T) DispatcherConf {
	return conf(t, props{"spark.master": "localhost:5050", "spark.home": "/opt/spark"})
}

func submission(p props) Submission {
	all := props{"spark.app.name": "t"}
	maps.Copy(all, p)
	return Submission{AppResource: "http://h/x/app.jar", MainClass: "Main", Properties: all}
}

func describe(t *testing.T, c DispatcherConf, s Submission) *Description {
	t.Helper()
	d, _, err := Describe(c, s)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func task(t *testing.T, c DispatcherConf, s Submission) mesos.TaskInfo {
	t.Helper()
	info, err := Task(c, describe(t, c, s), Placement{TaskID: "drv-1", AgentID: "a", FrameworkID: "FW-drv-1"})
	if err != nil {
		t.Fatal(err)
	}
	return info
}

// additions matches what every command has beyond Spark's: it sets HOME, checks for Spark and Java, and passes on the framework id
// and the deploy mode.
var additions = regexp.MustCompile(regexp.QuoteMeta(taskuser.DefaultHome) + `|\{ command -v (?s:.*?)exit 214; \}; \} && ` +
	`|export SPARK_SUBMIT_OPTS="\$SPARK_SUBMIT_OPTS -D"\S+; | --deploy-mode client --conf spark.mesos.driver.frameworkId=\S+`)

// bare returns the command line of a task without the additions.
func bare(task mesos.TaskInfo) string { return additions.ReplaceAllString(task.Command.GetValue(), "") }

func line(t *testing.T, c DispatcherConf, s Submission) string {
	t.Helper()
	return bare(task(t, c, s))
}

func wantInvalid(t *testing.T, err error, key string) {
	t.Helper()
	var ie *InvalidError
	if !errors.As(err, &ie) || ie.Key != key || ie.Reason == "" {
		t.Errorf("got %v, want an InvalidError of %s", err, key)
	}
}

func TestATaskWithAnExecutorURIFetchesAndRunsThatSpark(t *testing.T) {
	c := conf(t, props{"spark.master": "localhost:5050", "spark.mesos.uris": " http://c/1 ,http://c/2",
		"spark.mesos.dispatcher.driverDefault.spark.foo": "bar", "spark.mesos.dispatcher.driverDefault.spark.jars": "no", "spark.executor.extraLibraryPath": "/el"})
	s := Submission{
		AppResource: "http://h/x/app.jar", MainClass: "Main", Args: []string{"x y"}, Environment: props{"K": "V"},
		Properties: props{"spark.app.name": "my app", "spark.executor.uri": "s3a://b/spark-3.5.1-bin.tgz", "spark.mesos.driverEnv.E1": "v1",
			"spark.submit.pyFiles": "http://p/a.py,http://p/b.py", "spark.executor.memory": "2g", "spark.cores.max": "8", "spark.jars": "j",
			"spark.driver.extraLibraryPath": "/l1:/l2", "spark.mesos.driver.labels": "k:v"},
	}
	got := task(t, c, s)
	want := `cd spark-3*; LD_LIBRARY_PATH="/el:/l1:/l2:$LD_LIBRARY_PATH" bin/spark-submit --name "my app" --master mesos://localhost:5050 --driver-cores 1 ` +
		`--driver-memory 1024M --class Main --executor-memory 2g --total-executor-cores 8 --py-files ../a.py,../b.py --conf "spark.app.name=my app" ` +
		`--conf spark.cores.max=8 --conf spark.driver.extraLibraryPath=/l1:/l2 --conf spark.executor.memory=2g --conf spark.executor.uri=s3a://b/spark-3.5.1-bin.tgz ` +
		`--conf spark.foo=bar --conf spark.mesos.driver.labels=k:v --conf spark.mesos.driverEnv.E1=v1 --conf spark.submit.pyFiles=http://p/a.py,http://p/b.py ../app.jar "x y"`
	if diff := cmp.Diff(want, bare(got)); diff != "" {
		t.Errorf("command line (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([][2]string{{"E1", "v1"}, {"K", "V"}}, variables(got)); diff != "" {
		t.Errorf("environment (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]string{"http://h/x/app.jar", "http://c/1", "http://c/2", "http://p/a.py", "http://p/b.py", "s3a://b/spark-3.5.1-bin.tgz"}, uriValues(t, got, false)); diff != "" {
		t.Errorf("URIs (-want +got):\n%s", diff)
	}
	if l := got.Labels.Labels; len(l) != 1 || l[0].Key != "k" || *l[0].Value != "v" {
		t.Errorf("labels = %v, want only k=v", l)
	}
	if diff := cmp.Diff(&mesos.ContainerInfo{Type: mesos.ContainerInfo_MESOS.Enum()}, got.Container); diff != "" {
		t.Errorf("container (-want +got):\n%s", diff)
	}
}

// Upstream: MesosRestServerSuite and SPARK-22256.
func TestOverheadIsAppliedOnce(t *testing.T) {
	for _, tc := range []struct {
		p              props
		heap, overhead int64
	}{
		{props{"spark.driver.memory": "2000M"}, 2000, 384},
		{props{"spark.driver.memory": "5000M"}, 5000, 500},
		{props{"spark.driver.memory": "5000M", "spark.driver.memoryOverheadFactor": "0.2"}, 5000, 1000},
		{props{"spark.driver.memory": "2000M", "spark.driver.memoryOverhead": "1000"}, 2000, 1000},
		{props{"spark.driver.memory": "2000M", "spark.driver.memoryOverhead": "1g"}, 2000, 1024},
		{props{"spark.driver.memory": "1200M", "spark.mesos.driver.memoryOverhead": "0", "spark.driver.memoryOverhead": "9"}, 1200, 0},
		{props{"spark.driver.memory": "10g"}, 10240, 1024},
		{props{"spark.driver.memory": "1073741824"}, 1024, 384},
		{nil, 1024, 384},
	} {
		d := describe(t, home(t), submission(tc.p))
		req, err := d.Requirements()
		if err != nil {
			t.Fatalf("%v: the requirements: got the error %v, want none", tc.p, err)
		}
		if d.MemoryMiB != tc.heap {
			t.Errorf("%v: the heap: got %v, want %v", tc.p, d.MemoryMiB, tc.heap)
		}
		if d.OverheadMiB != tc.overhead {
			t.Errorf("%v: the overhead: got %v, want %v", tc.p, d.OverheadMiB, tc.overhead)
		}
		if req.MemMiB != float64(tc.heap+tc.overhead) {
			t.Errorf("%v: the required memory: got %v, want %v", tc.p, req.MemMiB, float64(tc.heap+tc.overhead))
		}
	}
}

func TestLocalJarIsResolvedOnTheHostOrInTheContainer(t *testing.T) {
	s := submission(props{"spark.mesos.appJar.local.resolution.mode": "container"})
	s.AppResource = "local:///opt/my app.jar"
	got := task(t, home(t), s)
	if !strings.HasSuffix(got.Command.GetValue(), ` "/opt/my app.jar" `) || len(got.Command.URIs) != 0 {
		t.Errorf(`command in container mode = %v, want it to end in "/opt/my app.jar" and fetch nothing`, got.Command)
	}
	s.AppResource = "local://$SPARK_HOME/app.jar" // a variable in the image
	if got := line(t, home(t), s); !strings.HasSuffix(got, ` "$SPARK_HOME/app.jar" `) {
		t.Errorf(`command line = %s, want it to end in "$SPARK_HOME/app.jar"`, got)
	}
	s.AppResource = "local:/opt/my%20app.jar"
	if got := line(t, home(t), s); !strings.HasSuffix(got, ` "/opt/my app.jar" `) {
		t.Errorf(`command line = %s, want it to end in the decoded path "/opt/my app.jar"`, got)
	}
	s.AppResource = "local:///opt/my app.jar"
	s.Properties["spark.mesos.appJar.local.resolution.mode"] = "host"
	got = task(t, home(t), s)
	if !strings.HasSuffix(got.Command.GetValue(), ` ./"my app.jar" `) || got.Command.URIs[0].Value != "///opt/my app.jar" {
		t.Errorf(`command in host mode = %v, want it to fetch ///opt/my app.jar and end in ./"my app.jar"`, got.Command)
	}
}

func TestFetcherCacheIsSetByTheSubmissionOrElseTheDispatcher(t *testing.T) {
	on := conf(t, props{"spark.master": "m:1", "spark.home": "/s", "spark.mesos.fetcherCache.enable": "true"})
	for _, tc := range []struct {
		c    DispatcherConf
		p    props
		want bool
	}{
		{home(t), props{"spark.mesos.fetcherCache.enable": "true"}, true},
		{on, nil, true},
		{home(t), props{"spark.mesos.fetcherCache.enable": "false"}, false},
		{on, props{"spark.mesos.fetcherCache.enable": "false"}, false},
		{home(t), nil, false},
	} {
		uriValues(t, task(t, tc.c, submission(tc.p)), tc.want)
	}
}

func TestSecretFilesJoinTheOtherVolumes(t *testing.T) {
	got := task(t, home(t), submission(props{
		"spark.mesos.executor.docker.image": "spark", "spark.mesos.executor.docker.volumes": "/data:/data:ro",
		"spark.mesos.driver.secret.values": "password", "spark.mesos.driver.secret.filenames": "/mypassword",
		"spark.mesos.containerizer": "mesos",
	}))
	var paths []string
	for _, volume := range got.Container.Volumes {
		paths = append(paths, volume.ContainerPath)
	}
	assert.Equal(t, "the volumes", strings.Join(paths, " "), "/data /mypassword")
}

func TestATaskGetsItsSecretsNetworkAndKillPolicy(t *testing.T) {
	got := task(t, home(t), submission(props{
		"spark.mesos.network.name": "n", "spark.mesos.driver.secret.values": "user,password",
		"spark.mesos.driver.secret.envkeys": "USER,PASSWORD", "spark.mesos.driver.secret.filenames": "/whoami,/mypassword", KeyKillGracePeriod: "90s",
	}))
	if n := got.Container.NetworkInfos; len(n) != 1 || n[0].GetName() != "n" {
		t.Errorf("networks = %v, want only n", n)
	}
	if v := got.Container.Volumes; len(v) != 2 || v[1].ContainerPath != "/mypassword" || string(v[1].Source.Secret.Value.Data) != "password" {
		t.Errorf("volumes = %v, want 2, the second with the password at /mypassword", v)
	}
	if v := got.Command.Environment.Variables; v[len(v)-1].Name != "PASSWORD" || string(v[len(v)-1].Secret.Value.Data) != "password" {
		t.Errorf("variables = %v, want PASSWORD last, with the password as its secret", v)
	}
	if got.KillPolicy.GetGracePeriod().Nanoseconds != (90 * time.Second).Nanoseconds() {
		t.Errorf("kill policy = %v, want a grace period of 90 s", got.KillPolicy)
	}
}

func TestDriverMasterReplacesTheMaster(t *testing.T) {
	c := conf(t, props{"spark.master": "m:1", "spark.home": "/s", KeyDriverMaster: "local[2]"})
	if got := line(t, c, submission(nil)); !strings.Contains(got, ` --master "local[2]" `) {
		t.Errorf(`command line = %s, want the dispatcher's --master "local[2]"`, got)
	}
	got := line(t, c, submission(props{KeyDriverMaster: "local[4]"}))
	if !strings.Contains(got, ` --master "local[4]" `) || strings.Contains(got, "driverMaster") {
		t.Errorf(`command line = %s, want the submission's --master "local[4]" and no driverMaster property`, got)
	}
}

func TestDriversGetExecutorsFromTheNodes(t *testing.T) {
	c := conf(t, props{"spark.master": "m:1", "spark.home": "/s", KeyDriverMaster: PluginScheme})
	s := submission(props{"spark.mesos.dispatcher.client.ca": "/ca.pem", "spark.mesos.dispatcher.holdFor": "1s"})
	p := Placement{TaskID: "d", AgentID: "a", FrameworkID: "f", Nodes: []string{"http://h1:7077", "https://h2:7077"}}
	got, err := Task(c, describe(t, c, s), p)
	if err != nil {
		t.Fatal(err)
	}
	text, uris := got.Command.GetValue(), uriValues(t, got, false)
	for _, want := range []string{
		" --master spark+mesos://h1:7077,https://h2:7077 ", " --jars ./ha-dispatcher-spark.jar" + AgentJars + " ", "client.ca=/ca.pem ",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("command line = %s, want it to contain %q", text, want)
		}
	}
	if !slices.Contains(uris, "http://h1:7077/spark/ha-dispatcher-spark.jar") {
		t.Errorf("URIs = %v, want the plug-in from h1:7077 among them", uris)
	}
	if strings.Contains(text, "holdFor") {
		t.Errorf("command line = %s, want no holdFor property", text)
	}
	p.Secret = "s3cret"
	got, _ = Task(c, describe(t, c, s), p)
	v := variables(got)
	if !slices.Contains(v, [2]string{DriverSecretVariable, "s3cret"}) {
		t.Errorf("the environment: got %v, want the secret in %s", v, DriverSecretVariable)
	}
	assert.NotContains(t, got.Command.GetValue(), "s3cret")
	c.PluginURI = "hdfs:///x/plugin.jar"
	if got, _ = Task(c, describe(t, c, s), p); !strings.Contains(got.Command.GetValue(), " --jars ./plugin.jar") {
		t.Errorf("with a jar of its own: %s", got.Command.GetValue())
	}
}

func TestTheNameOfATaskShowsNoSecret(t *testing.T) {
	c := conf(t, props{"spark.master": "m:1"})
	got := task(t, c, Submission{Properties: props{KeyCommand: "true", "spark.app.name": "load --password=hunter2hunter2"}})
	assert.Contains(t, got.Name, "Driver for load")
	assert.NotContains(t, got.Name, "hunter2")
}

func TestShellCommandNeedsNoSpark(t *testing.T) {
	c := conf(t, props{"spark.master": "m:1", "spark.mesos.uris": "http://c/1"})
	got := task(t, c, Submission{Properties: props{KeyCommand: "sleep 5; echo $HOME"}})
	if bare(got) != "sleep 5; echo $HOME" {
		t.Errorf(`command = %q, want "sleep 5; echo $HOME"`, got.Command.GetValue())
	}
	if got.Name != "Driver for command" {
		t.Errorf(`task name = %q, want "Driver for command"`, got.Name)
	}
	if diff := cmp.Diff([]string{"http://c/1"}, uriValues(t, got, false)); diff != "" {
		t.Errorf("URIs (-want +got):\n%s", diff)
	}
	_, _, err := Describe(c, Submission{Properties: props{KeyCommand: "  "}})
	wantInvalid(t, err, KeyCommand)
}

func TestParseDispatcherConfNamesTheKeyAtFault(t *testing.T) {
	for key, value := range (props{KeyQueue + ".A": "abc", KeyQueue + ".default": "1", "spark.mesos.fetcherCache.enable": "x",
		KeyKillGracePeriod: "x", sparkconf.RedactionKey: "(", KeyHideSecrets: "x"}) {
		_, err := ParseDispatcherConf(sparkconf.New(props{"spark.master": "m:1", key: value}), "")
		wantInvalid(t, err, key)
	}
	_, err := ParseDispatcherConf(sparkconf.New(props{"spark.master": "mesos://"}), "")
	wantInvalid(t, err, "spark.master")
	if c := conf(t, props{"spark.master": "mesos://mesos://h:1"}); c.Master != "h:1" {
		t.Errorf("master = %q, want h:1", c.Master)
	}
}

func TestAQueueNeedsANameOfItsOwn(t *testing.T) {
	for name, want := range (props{"": "the queue's name is missing", DefaultQueue: "cannot be declared"}) {
		_, err := ParseDispatcherConf(sparkconf.New(props{"spark.master": "m:1", KeyQueue + "." + name: "1"}), "")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("queue %q: %v, want %q", name, err, want)
		}
	}
}

func TestDescriptionIsPlainSortedData(t *testing.T) {
	s := submission(props{"spark.driver.extraClassPath": "/a:/b", "spark.driver.extraLibraryPath": "/l",
		"spark.driver.defaultJavaOptions": "-Da=b", "spark.driver.extraJavaOptions": `-Dx="a \"b\"" 'c d'`, "a": "1", "z": "2"})
	s.Environment = props{"Z": "1", "A": "2"}
	s.Args = []string{"x"}
	d := describe(t, home(t), s)
	s.Args[0], s.Properties["a"] = "changed", "changed"
	if d.Args[0] != "x" {
		t.Errorf("arguments = %q, want x, whatever happens to the submission", d.Args)
	}
	if d.Properties[0] != (KV{"a", "1"}) {
		t.Errorf("properties = %v, want a=1 first", d.Properties)
	}
	if d.Environment[0] != (KV{"A", "2"}) {
		t.Errorf("environment = %v, want A=2 first", d.Environment)
	}
	if !cmp.Equal(d.ClassPath(), []string{"/a", "/b"}) {
		t.Errorf("ClassPath = %q, want /a and /b", d.ClassPath())
	}
	if !cmp.Equal(d.LibraryPath(), []string{"/l"}) {
		t.Errorf("LibraryPath = %q, want /l", d.LibraryPath())
	}
	opts := d.javaOptions(slices.Clone)
	if !cmp.Equal(opts[len(opts)-3:], []string{"-Da=b", `-Dx=a "b"`, "c d"}) || opts[0] != "-Da=1" {
		t.Errorf(`Java options = %q, want -Da=1 first, and -Da=b, '-Dx=a "b"' and 'c d' last`, opts)
	}
}

// --conf contains the dispatcher's defaults, overridden by the submission's
// properties, sorted by key, without those that a driver does not need.
func TestTheSubmissionOverridesDriverDefaults(t *testing.T) {
	const d = "spark.mesos.dispatcher.driverDefault."
	c := conf(t, props{"spark.master": "m:1", "spark.home": "/s", d + "spark.b": "default", d + "spark.c": "default",
		d + "spark.executor.uri": "http://not/used.tgz", d + "spark.executor.memory": "9g"})
	got := line(t, c, submission(props{"spark.a": "1", "spark.c": "mine", "spark.jars": "j", "spark.submit.deployMode": "cluster", "spark.master": "mesos://d:7077"}))
	want := "/s/./bin/spark-submit --name t --master mesos://m:1 --driver-cores 1 --driver-memory 1024M --class Main " +
		"--conf spark.a=1 --conf spark.app.name=t --conf spark.b=default --conf spark.c=mine --conf spark.executor.memory=9g " +
		"--conf spark.executor.uri=http://not/used.tgz ./app.jar "
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("command line (-want +got):\n%s", diff)
	}
}

func TestFileAndLocalSchemesAreStrippedForTheFetcher(t *testing.T) {
	for resource, want := range (props{
		"http://h/x/app.jar": "http://h/x/app.jar", "file:///srv/app.jar": "///srv/app.jar", "file:/srv/app.jar": "/srv/app.jar",
		"local:/opt/app.jar": "/opt/app.jar", "local:///opt/app.jar": "///opt/app.jar", "/srv/app.jar": "/srv/app.jar",
		"file:local:/app.jar": "/app.jar", "local:file:/app.jar": "/app.jar", "hdfs://nn/files/app.jar": "hdfs://nn/files/app.jar",
	}) {
		s := submission(nil)
		s.AppResource = resource
		got := task(t, home(t), s)
		if uri := got.Command.URIs[0].Value; uri != want || !strings.HasSuffix(got.Command.GetValue(), " ./app.jar ") {
			t.Errorf("%s: fetches %s and runs %s, want it to fetch %s and run ./app.jar", resource, uri, got.Command.GetValue(), want)
		}
	}
}

// driverEnv comes first, then the client's variables, then secrets. A repeated
// name stays repeated, and in Mesos the last one wins.
func TestEnvironmentKeepsItsOrderAndRepeatedNames(t *testing.T) {
	s := submission(props{"spark.mesos.driverEnv.B": "1", "spark.mesos.driverEnv.A": "2",
		"spark.mesos.driver.secret.values": "x", "spark.mesos.driver.secret.envkeys": "A", KeyHideSecrets: "false"})
	s.Environment = props{"B": "3", "SPARK_SUBMIT_OPTS": "-Dx=y"}
	var names []string
	for _, v := range task(t, home(t), s).Command.Environment.Variables {
		names = append(names, v.Name+"="+v.GetValue())
	}
	want := []string{"A=2", "B=1", "B=3", "SPARK_SUBMIT_OPTS=-Dx=y", "A="}
	if diff := cmp.Diff(want, names); diff != "" {
		t.Errorf("environment (-want +got):\n%s", diff)
	}
}

// Requests for the standalone master say that the environment of Spark is loaded, and may have the
// address of the client.
func TestClientOnlyVariablesAreNotForwarded(t *testing.T) {
	for master, want := range (props{"spark://h:6066": "", "mesos://h:7077": "SPARK_LOCAL_IP"}) {
		s := submission(props{"spark.master": master})
		s.Environment = props{"SPARK_ENV_LOADED": "1", "SPARK_LOCAL_IP": "10.0.0.9"}
		var names []string
		for _, v := range variables(task(t, home(t), s)) {
			names = append(names, v[0])
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%s: %s, want %s", master, got, want)
		}
	}
}

// The first of these counts. Only an unpacked package needs the path of its libraries.
func TestSparkComesFromTheImageThenTheURIThenTheHome(t *testing.T) {
	all := props{"spark.mesos.executor.docker.image": "i", "spark.executor.uri": "http://e/spark-1.tgz", "spark.mesos.executor.home": "/my spark",
		"spark.driver.extraLibraryPath": "/l", "spark.submit.pyFiles": "http://p/b c.py"}
	env := props{"SPARK_EXECUTOR_URI": "http://e/my;spark.tgz"}
	c, err := ParseDispatcherConf(sparkconf.New(props{"spark.master": "m:1", "spark.home": "/conf//"}), "/env")
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ drop, start, sandbox string }{
		{"", startInImage(`"/my spark"`), "$MESOS_SANDBOX"},
		{"spark.mesos.executor.docker.image", `cd spark-1*; LD_LIBRARY_PATH="/l:$LD_LIBRARY_PATH" bin/spark-submit `, ".."},
		{"spark.executor.uri", `cd "my;spark"*; LD_LIBRARY_PATH="/l:$LD_LIBRARY_PATH" bin/spark-submit `, ".."},
		{"SPARK_EXECUTOR_URI", `"/my spark/./bin/spark-submit" `, "."},
		{"spark.mesos.executor.home", "/conf/./bin/spark-submit ", "."},
		{"spark.home", "/env/./bin/spark-submit ", "."},
	} {
		delete(all, step.drop)
		delete(env, step.drop)
		if step.drop == "spark.home" {
			c, err = ParseDispatcherConf(sparkconf.New(props{"spark.master": "m:1"}), "/env")
		}
		s := submission(all)
		s.Environment = env
		got := line(t, c, s)
		if err != nil || !strings.HasPrefix(got, step.start) || !strings.HasSuffix(got, " "+step.sandbox+"/app.jar ") ||
			!strings.Contains(got, " --py-files "+step.sandbox+`/"b c.py" `) {
			t.Errorf("without %s: command line = %s, %v, want the prefix %q, and the jar and Python file in %s", step.drop, got, err, step.start, step.sandbox)
		}
	}
}

func TestAnOfferThatLacksAResourceIsLeftWhole(t *testing.T) {
	need := Requirements{CPUs: 1, MemMiB: 100, GPUs: 1, Ports: []uint64{7001}}
	port := &mesos.Value_Ranges{Range: []mesos.Value_Range{{Begin: 7001, End: 7001}}}
	offer := []mesos.Resource{
		mesosutil.NewScalarResource("cpus", 1, "", nil), mesosutil.NewScalarResource("mem", 100, "", nil),
		mesosutil.NewScalarResource("gpus", 1, "", nil), {Name: "ports", Type: mesos.RANGES.Enum(), Ranges: port},
	}
	_, used, ok := need.Carve(offer, mesosutil.OfferOrder)
	assert.Equal(t, "the whole offer is enough", ok, true)
	assert.Equal(t, "the number of resources taken from the whole offer", len(used), len(offer))
	for i, lacking := range offer {
		smaller := slices.Delete(slices.Clone(offer), i, i+1)
		rest, used, ok := need.Carve(smaller, mesosutil.OfferOrder)
		if ok {
			t.Errorf("without %s: the offer is enough: got true, want false", lacking.Name)
		}
		if used != nil {
			t.Errorf("without %s: the used resources: got %v, want none", lacking.Name, used)
		}
		if len(rest) != len(smaller) {
			t.Errorf("without %s: the number of remaining resources: got %v, want %v", lacking.Name, len(rest), len(smaller))
		}
	}
}

func TestADriverRunsAsTheUserOfItsQueueAndKeepsItsFilesPrivate(t *testing.T) {
	c := home(t)
	c.TaskUser, c.FetcherCache = "jobs", true
	for queueUser, want := range map[string]string{"": "jobs", "u-etl": "u-etl"} {
		got := assert.Must(Task(c, describe(t, c, submission(nil)), Placement{QueueUser: queueUser})).Command
		assert.Equal(t, "the user", got.GetUser(), want)
		assert.Equal(t, "the command of "+want+" sets the umask", strings.HasPrefix(got.GetValue(), "umask 027; "), queueUser != "")
		assert.Equal(t, want+" uses the fetcher's cache", got.URIs[0].GetCache(), queueUser == "")
	}
}

func TestTarArchivesAreUnpackedWithTar(t *testing.T) {
	assert.Contains(t, line(t, home(t), submission(props{"spark.archives": "http://h/env.tgz#env"})), "tar -xf ", " -C ./env")
}

func TestAnArchiveThatSparkFetchesMayHaveAnyNameAndGetsAWarning(t *testing.T) {
	_, warnings, err := Describe(home(t), submission(props{"spark.archives": "s3a://b/env.tar.xz", "spark.submit.pyFiles": "lib.py"}))
	assert.NoError(t, err)
	assert.Contains(t, fmt.Sprint(warnings), "Spark itself gets s3a://b/env.tar.xz")
	assert.NotContains(t, fmt.Sprint(warnings), "runs without")
}

func TestAPathWithAColonIsFetchedByTheAgent(t *testing.T) {
	assert.Equal(t, "fetched", isFetched("spark.files", "/data/12:00.csv"), true)
}

func TestAnArchiveAmongTheJarsCannotOverwriteTheApplication(t *testing.T) {
	got := task(t, home(t), submission(props{"spark.jars": "/srv/deps.zip"}))
	assert.Contains(t, got.Command.URIs[0].GetOutputFile(), applicationCopy)
}

func TestOptionsAreSplitAtAnyWhiteSpace(t *testing.T) {
	for text, want := range map[string][]string{
		" a\tb\nc  d":  {"a", "b", "c", "d"},
		`"a\\b" "c\d"`: {`a\b`, `c\d`},
		`"a\`:          {`a\`},
	} {
		assert.Elements(t, text, splitWords(text), want)
	}
}

func TestAValueKeepsItsLeadingSpaceInAPropertiesFile(t *testing.T) {
	var b strings.Builder
	writeProperty(&b, " a b", false /* isKey */)
	assert.Equal(t, "value", b.String(), `\ a b`)
}

func TestTheShellExportsOnlyValidNames(t *testing.T) {
	assert.Equal(t, "A", isExported("A", "{{HOME}}"), true)
	assert.Equal(t, "a.b", isExported("a.b", "{{HOME}}"), false)
}

func TestAnEmptyQueueNameMeansTheDefaultQueue(t *testing.T) {
	_, found := home(t).Priority("")
	assert.Equal(t, "found", found, true)
}
