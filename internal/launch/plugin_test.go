package launch

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"sort"
	"strconv"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// A Spark that copies the plug-in to where the test looks, and says which process it is.
const sparkStub = `#!/bin/sh
while [ "$1" != --jars ]; do shift; done
cp "$2" "$OUT/jar"
echo $([ "$SUPERVISED" ] && echo $PPID || echo $$) $LD_LIBRARY_PATH > "$OUT/process"
`

func pluginTask(t *testing.T, c DispatcherConf, s Submission) mesos.TaskInfo {
	t.Helper()
	got, err := Task(c, describe(t, c, s), Placement{TaskID: "d", AgentID: "a", FrameworkID: "f", Nodes: []string{"http://h1:7077", "http://h2:7077"}})
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// The task writes the plug-in itself, whatever Spark it uses. ps shows only Spark afterwards, and in Docker its supervisor.
func TestTasksCarryThePlugin(t *testing.T) {
	jar := bytes.Repeat([]byte("\x00PK\xff %s\n"), 5000)
	for rule, tc := range map[string]struct {
		spark   string // relative to the working directory
		p       props
		sandbox string
		library string
	}{
		"home":                     {spark: "home/bin", p: props{"spark.mesos.executor.home": "./home"}},
		"package":                  {spark: "spark-3.5.1-bin/bin", p: props{"spark.executor.uri": "http://h/spark-3.5.1-bin.tgz", "spark.driver.extraLibraryPath": "/l"}, library: "/l:"},
		"PATH":                     {spark: "path"},
		"image":                    {spark: "bin", p: props{"spark.mesos.executor.docker.image": "i"}, sandbox: t.TempDir()},
		"image that may not write": {spark: "bin", p: props{"spark.mesos.executor.docker.image": "i"}, sandbox: "/not/there"},
		"secrets":                  {spark: "path", p: props{"spark.my.password": "s3cret"}},
	} {
		t.Run(rule, func(t *testing.T) {
			dir, out := t.TempDir(), t.TempDir()
			if err := os.MkdirAll(filepath.Join(dir, tc.spark), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, tc.spark, "spark-submit"), []byte(sparkStub), 0o755); err != nil {
				t.Fatal(err)
			}
			c := conf(t, props{"spark.master": "m:1", KeyDriverMaster: PluginScheme})
			c.Plugin = jar
			got := pluginTask(t, c, submission(tc.p))
			if uris := uriValues(t, got, false); slices.ContainsFunc(uris, func(u string) bool { return strings.HasSuffix(u, PluginPath) }) {
				t.Errorf("it is fetched as well: %q", uris)
			}
			cmd := exec.Command("/bin/sh", "-c", got.Command.GetValue())
			cmd.Dir = dir
			cmd.Env = []string{"OUT=" + out, "PATH=" + filepath.Join(dir, "path") + ":" + os.Getenv("PATH"), "TMPDIR=" + t.TempDir(), "MESOS_SANDBOX=" + tc.sandbox}
			if got.Container.Docker != nil {
				cmd.Env = append(cmd.Env, "SUPERVISED=1")
			}
			if output, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("the task's command failed: %v\n%s", err, output)
			}
			if written, err := os.ReadFile(filepath.Join(out, "jar")); err != nil || !bytes.Equal(written, jar) {
				t.Errorf("the written jar = %d bytes, %v, want the plug-in's content (%d bytes)", len(written), err, len(jar))
			}
			process, err := os.ReadFile(filepath.Join(out, "process"))
			if runtime.GOOS == "darwin" { // it may remove LD_LIBRARY_PATH when it starts /bin/sh
				process, _, _ = bytes.Cut(process, []byte(" "))
				tc.library = ""
			}
			if want := strings.TrimSpace(strings.Join([]string{strconv.Itoa(cmd.Process.Pid), tc.library}, " ")); err != nil || strings.TrimSpace(string(process)) != want {
				t.Errorf("process %q, want %q, %v", process, want, err)
			}
		})
	}
}

// The operator may have copied the plug-in to the agents. A submission that was always accepted
// still is, though its task has no room for the plug-in.
func TestThePluginIsFetchedIfConfiguredOrTheTaskIsLarge(t *testing.T) {
	c := conf(t, props{"spark.master": "m:1", "spark.home": "/s", KeyDriverMaster: PluginScheme})
	c.Plugin = make([]byte, 40_000)
	text := base64.StdEncoding.EncodeToString(c.Plugin)
	for rule, tc := range map[string]struct{ uri, key, value, want string }{
		"by the operator's wish": {uri: "/opt/plugin.jar", want: "/opt/plugin.jar"},
		"long command":           {key: "spark.x", value: strings.Repeat("x", 100_000), want: "http://h1:7077" + PluginPath},
		"long environment":       {key: "spark.mesos.driverEnv.X", value: strings.Repeat("x", 35_000), want: "http://h1:7077" + PluginPath},
	} {
		t.Run(rule, func(t *testing.T) {
			c := c
			c.PluginURI = tc.uri
			got := pluginTask(t, c, submission(props{tc.key: tc.value}))
			uris := uriValues(t, got, false)
			if !slices.Contains(uris, tc.want) {
				t.Errorf("the URIs: got %q, want %q among them", uris, tc.want)
			}
			assert.NotContains(t, got.Command.GetValue(), text)
		})
	}
}

func TestTasksCarryOnlyTheBootstrap(t *testing.T) {
	const nodes = "http://h1:7077" + PluginPath + " http://h2:7077" + PluginPath + " &&"
	for master, first := range map[string]string{
		"":                "",
		"h2:7077,h1:7077": "",
		"https://lb/":     "https://lb" + PluginPath + " ",
		"lb:80,h1:7077":   "http://lb:80" + PluginPath + " https://lb:80" + PluginPath + " ",
	} {
		c := conf(t, props{"spark.master": "m:1", KeyDriverMaster: PluginScheme + master})
		c.Plugin, c.Bootstrap = make([]byte, 40_000), []byte("bootstrap")
		got, err := Task(c, describe(t, c, submission(nil)), Placement{Nodes: []string{"http://h1:7077", "http://h2:7077"}, PluginHashes: []string{"aa", "bb"}})
		if err != nil {
			t.Fatal(err)
		}
		line := got.Command.GetValue()
		if !strings.Contains(line, " aa,bb "+first+nodes) {
			t.Errorf("master %q: the command line: got %q, want %q in it", master, line, " aa,bb "+first+nodes)
		}
		if got.Size() > 6400 {
			t.Errorf("master %q: the task's bytes: got %v, want at most 6400", master, got.Size())
		}
		if len(got.Command.URIs) != 1 {
			t.Errorf("master %q: the URIs: got %v, want 1 of them", master, got.Command.URIs)
		}
	}
}

// A submission is accepted exactly if its real task can be built, and otherwise gets that task's error. The texts
// grow up to the limit, where the plug-in or its URI makes the difference.
func TestTrialsAgreeWithTasksThatContainThePlugin(t *testing.T) {
	c := conf(t, props{"spark.master": "m:1", "spark.home": "/s", KeyDriverMaster: PluginScheme})
	c.Plugin = make([]byte, 4000)
	for name, grow := range map[string]func(*Description, string){
		"URI":      func(d *Description, text string) { d.AppResource = "http://h/" + text + "/app.jar" },
		"variable": func(d *Description, text string) { d.Environment = []KV{{"X", text}} },
		"argument": func(d *Description, text string) { d.Args = []string{text} },
	} {
		for _, containerizer := range []string{"mesos", "docker"} {
			d := describe(t, c, submission(props{"spark.mesos.executor.docker.image": "i", "spark.mesos.containerizer": containerizer}))
			full := func(size int) error {
				grow(d, strings.Repeat("x", size))
				_, err := newBuilder(c, d, d.Conf(), worstCasePlacement).build(mesossize.ExecArg.Fits)
				return err
			}
			const step = 64 // less than the plug-in's URI takes
			limit := step * sort.Search(mesossize.MaxArgument/step, func(i int) bool { return full(i*step) != nil })
			for _, size := range []int{0, limit - step, limit} {
				want := full(size)
				if _, got := d.trialBuild(c, d.Conf()); fmt.Sprint(got) != fmt.Sprint(want) || (got != nil) != (size == limit) {
					t.Errorf("%s, %s of %d bytes: got %v, want %v", containerizer, name, size, got, want)
				}
			}
		}
	}
}

func TestSubmissionsDoNotEncodeThePlugin(t *testing.T) {
	c := conf(t, props{"spark.master": "m:1", KeyDriverMaster: PluginScheme})
	c.Plugin = make([]byte, 10<<20)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	describe(t, c, submission(props{"spark.mesos.executor.home": "/s"}))
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > uint64(len(c.Plugin)) {
		t.Errorf("%d bytes were allocated", n)
	}
}

func TestThePluginCallsMainOnlyWhereItCan(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*builder)
		want   string
	}{
		"a class":             {func(*builder) {}, runAndExit + " Job"},
		"a manifest":          {func(b *builder) { b.desc.MainClass = "" }, runAndExit + " ./job.jar"},
		"a script":            {func(b *builder) { b.desc.AppResource = "http://h/job.py" }, "Job"},
		"a tool of Spark":     {func(b *builder) { b.desc.MainClass = "org.apache.spark.repl.Main" }, "org.apache.spark.repl.Main"},
		"no plug-in":          {func(b *builder) { b.conf.DriverMaster = "" }, "Job"},
		"another plug-in":     {func(b *builder) { b.conf.PluginURI = "http://h/old.jar" }, "Job"},
		"an embedded plug-in": {func(b *builder) { b.conf.Plugin = []byte("jar") }, "Job"},
		"during an upgrade":   {func(b *builder) { b.placement.PluginHashes = []string{"new", "old"} }, runAndExit + " Job"},
		"without a request":   {func(b *builder) { b.conf.DriverDefaults = nil }, exitIfThrown + " Job"},
		"beside an old node":  {func(b *builder) { b.conf.DriverDefaults, b.placement.ExitIfThrown = nil, false }, "Job"},
		"the job's own word": {
			func(b *builder) { b.submitted = sparkconf.New(props{sparkconf.ExitOnMainExit.Name: "false"}) }, exitIfThrown + " Job",
		},
	} {
		t.Run(name, func(t *testing.T) {
			conf := DispatcherConf{DriverMaster: PluginScheme, DriverDefaults: props{sparkconf.ExitOnMainExit.Name: "true"}}
			d := &Description{AppResource: "http://h/job.jar", MainClass: "Job"}
			b := newBuilder(conf, d, d.Conf(), Placement{PluginHashes: []string{"new"}, ExitIfThrown: true})
			tc.change(b)
			class, args := b.entryPoint(sparkForm{sandbox: "."})
			if got := strings.Join(append([]string{class}, args...), " "); got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}
