package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

func TestEveryFlagOfAKindHasTheSameSyntax(t *testing.T) {
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			var accepted map[string]string
			switch kind := f.Value.Type(); {
			case kind == "duration":
				accepted = map[string]string{"1d": "24h0m0s", "1h30m": "1h30m0s", "2 d 3 h": "51h0m0s", "1.5 s": "1.5s"}
			case strings.HasSuffix(f.Name, "days"):
				accepted = map[string]string{"90": "90", "90d": "90", "2 weeks": "14", "never": "0"}
			case !strings.Contains(kind, "int") && !strings.Contains(kind, "float"):
				return
			}
			for text, want := range accepted {
				if err := f.Value.Set(text); err != nil || f.Value.String() != want {
					t.Errorf("%s --%s %q = %s, %v; want %s", c.CommandPath(), f.Name, text, f.Value, err, want)
				}
			}
			for _, text := range []string{"NaN", "Inf", "-Inf", "213504d", strings.Repeat("9", 400)} {
				if f.Value.Set(text) == nil {
					t.Errorf("%s --%s %q = %s, want an error", c.CommandPath(), f.Name, text, f.Value)
				}
			}
		})
		if strings.Contains(c.UsageString(), "(default 0s)") {
			t.Errorf("the help of %s shows a default of 0", c.CommandPath())
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(newRoot())
}

func TestSubmissionsAreSentInSparksSyntax(t *testing.T) {
	for arg, want := range map[string]string{
		"--memory=64 GiB": "64g", "--memory=64Gi": "64g", "--driver-memory=1.5g": "1536m", "--memory=1.3GiB": "1331m",
		"--memory=1024MB": "1024MB", "--executor-memory=4096": "4096", "--executor-memory=4GiB": "4g",
		"--max-run-time=1h30m0s": "90m", "--max-queue-time=120": "120", "--keep-for=2w": "14d", "--name=1h30m": "1h30m",
		"--conf=spark.driver.memory=2 GiB": "2g", "--conf=spark.network.timeout=1h30m": "1h30m",
	} {
		var f driverFlags
		c := new(cobra.Command)
		f.register(c.Flags())
		must(t, c.Flags().Parse([]string{arg}))
		properties, _, err := f.properties(c)
		must(t, err)
		wantEqual(t, "properties of "+arg, len(properties), 1)
		for _, got := range properties {
			wantEqual(t, arg, got, want)
		}
	}
}

func TestConfigurationFilesHaveTheSyntaxOfFlags(t *testing.T) {
	f := serveFlags{configFile: filepath.Join(t.TempDir(), "node.conf")}
	must(t, os.WriteFile(f.configFile, []byte("backup-interval = 1d\n"), 0o600))
	serve, _, err := newRoot().Find([]string{"serve"})
	must(t, err)
	_, err = f.readFile(serve.Flags())
	must(t, err)
	wantEqual(t, "backup-interval", serve.Flag("backup-interval").Value.String(), "24h0m0s")
}

func TestDaemonPropertiesHaveTheSyntaxOfFlags(t *testing.T) {
	f := propertyFlags{file: filepath.Join(t.TempDir(), "spark.conf"), conf: []string{sparkconf.HoldFor.Name + "=1m30s"}}
	must(t, os.WriteFile(f.file, []byte(sparkconf.HoldAfter.Name+" 1 h 30 min\n"), 0o600))
	t.Setenv("SPARK_DAEMON_JAVA_OPTS", "-Dspark.driver.memory=1.5GiB")
	conf, _, err := f.load()
	must(t, err)
	holdFor, err := sparkconf.HoldFor.Get(conf)
	must(t, err)
	wantEqual(t, "from --conf", holdFor.String(), "1m30s")
	holdAfter, err := sparkconf.HoldAfter.Get(conf)
	must(t, err)
	wantEqual(t, "from the file", holdAfter.String(), "1h30m0s")
	memory, err := sparkconf.DriverMemory.Get(conf)
	must(t, err)
	wantEqual(t, "from the JVM options", memory, 1536<<20)
}
