package launch

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

func TestThePluginCallsMainOnlyWhereItCan(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*builder)
		want   string
	}{
		"a class":             {func(*builder) {}, runAndExit + " Job"},
		"a manifest":          {func(b *builder) { b.d.MainClass = "" }, runAndExit + " ./job.jar"},
		"a script":            {func(b *builder) { b.d.AppResource = "http://h/job.py" }, "Job"},
		"a tool of Spark":     {func(b *builder) { b.d.MainClass = "org.apache.spark.repl.Main" }, "org.apache.spark.repl.Main"},
		"no plug-in":          {func(b *builder) { b.conf.DriverMaster = "" }, "Job"},
		"another plug-in":     {func(b *builder) { b.conf.PluginURI = "http://h/old.jar" }, "Job"},
		"an embedded plug-in": {func(b *builder) { b.conf.Plugin = []byte("jar") }, "Job"},
		"during an upgrade":   {func(b *builder) { b.p.PluginHashes = []string{"new", "old"} }, "Job"},
		"without a request":   {func(b *builder) { b.conf.DriverDefaults = nil }, "Job"},
		"the job's own word":  {func(b *builder) { b.submitted = sparkconf.New(props{sparkconf.ExitOnMainExit.Name: "false"}) }, "Job"},
	} {
		t.Run(name, func(t *testing.T) {
			conf := DispatcherConf{DriverMaster: PluginScheme, DriverDefaults: props{sparkconf.ExitOnMainExit.Name: "true"}}
			d := &Description{AppResource: "http://h/job.jar", MainClass: "Job"}
			b := newBuilder(conf, d, d.Conf(), Placement{PluginHashes: []string{"new"}})
			tc.change(b)
			class, args := b.entryPoint(sparkForm{sandbox: "."})
			if got := strings.Join(append([]string{class}, args...), " "); got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}
