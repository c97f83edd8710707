package servers

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// cleanEnv hides the machine's Spark from a test.
func cleanEnv(t *testing.T) {
	t.Helper()
	for _, name := range []string{"SPARK_CONF_DIR", "SPARK_HOME", "SPARK_DAEMON_JAVA_OPTS", "SPARK_PUBLIC_DNS"} {
		t.Setenv(name, "")
	}
}

// serveConfig returns the configuration that serve derives from its arguments,
// and its output.
func serveConfig(t *testing.T, args ...string) (node.Config, string, error) {
	t.Helper()
	var out bytes.Buffer
	f := new(serveFlags)
	c := newServe()
	c.ResetFlags()
	f.register(c)
	assert.NoError(t, c.ParseFlags(append([]string{"--data-dir", t.TempDir()}, args...)))
	if f.configFile != "" {
		if _, err := cli.ApplyConfigFile(f.configFile, c.Flags(), newServe()); err != nil {
			return node.Config{}, "", err
		}
	}
	cfg, err := f.config("")
	if f.verbose {
		f.printSettings(&out, cfg.Spark)
	}
	return cfg, out.String(), err
}

func mustServe(t *testing.T, args ...string) (node.Config, string) {
	t.Helper()
	cfg, out, err := serveConfig(t, append([]string{"--master", "mesos://m:5050"}, args...)...)
	assert.NoError(t, err)
	return cfg, out
}

// The cases of Spark's MesosClusterDispatcherSuite, and the errors of its
// command line. Spark always exits with 1.
func TestServeRejectsInvalidCommandLines(t *testing.T) {
	cleanEnv(t)
	const usage = "Usage: MesosClusterDispatcher [options]"
	for name, c := range map[string]struct {
		args []string
		want []string // in this order
	}{
		"no arguments print the usage":          {nil, []string{usage, "--master is required"}},
		"--blarg is unrecognized":               {[]string{"--blarg"}, []string{usage, "Unrecognized option: '--blarg'"}},
		"-bleg is unrecognized":                 {[]string{"-bleg"}, []string{usage, "Unrecognized option: '-bleg'"}},
		"a word is unrecognized":                {[]string{"--master", "mesos://m:1", "word"}, []string{usage, "Unrecognized option: 'word'"}},
		"arguments without --master":            {[]string{"--port", "0"}, []string{usage, "--master is required"}},
		"another cluster manager":               {[]string{"--master", "spark://h:1"}, []string{"Cluster dispatcher only supports mesos (uri begins with mesos://)"}},
		"an option without its value":           {[]string{"--master"}, []string{usage, "flag needs an argument: --master"}},
		"a port that is not a number":           {[]string{"--port", "x"}, []string{usage, `"x"`, "--port", "must be an integer"}},
		"a port beyond the last":                {[]string{"--master", "mesos://m:1", "--webui-port", "65536"}, []string{"--webui-port 65536"}},
		"no room for the port of the nodes":     {[]string{"--master", "mesos://m:1", "--port", "65500"}, []string{"--raft-addr"}},
		"a snapshot after no entry":             {[]string{"--master", "mesos://m:1", "--snapshot-entries", "0"}, []string{"--snapshot-entries must be at least 1"}},
		"snapshots without a pause":             {[]string{"--snapshot-interval=1ms"}, []string{"interval must be at least 1s"}},
		"a host with a port":                    {[]string{"--master", "mesos://m:1", "--host", "h:1"}, []string{"must be a host without a port"}},
		"an IPv6 address without brackets":      {[]string{"--master", "mesos://m:1", "--host", "::1"}, []string{"an IPv6 address in brackets"}},
		"an IPv6 address with a port":           {[]string{"--master", "mesos://m:1", "--host", "[::1]:80"}, []string{"must be a host without a port"}},
		"brackets around a name":                {[]string{"--master", "mesos://m:1", "--host", "[h]"}, []string{"must be a host without a port"}},
		"no host":                               {[]string{"--master", "mesos://m:1", "--host", ""}, []string{"--host is empty"}},
		"no data directory":                     {[]string{"--master", "mesos://m:1"}, []string{"--data-dir is required", "ha-dispatcher-data"}},
		"an empty peer":                         {[]string{"--peers", "n1=localhost:1,,"}, []string{`--peers "": must be`}},
		"a space in a property's key":           {[]string{"--conf", "spark.x = 1"}, []string{"without white space"}},
		"a property without =":                  {[]string{"--master", "mesos://m:1", "--conf", "spark.x"}, []string{"--conf spark.x: must be KEY=VALUE"}},
		"--zk is told what replaces it":         {[]string{"--master", "mesos://m:1", "-z", "zk://h:2181"}, []string{"--peers", "migrate --from-zookeeper zk://h:2181"}},
		"a zk:// URL is refused without master": {[]string{"--zk", "zk://h:2181"}, []string{"--zk is not used"}},
	} {
		t.Run(name, func(t *testing.T) {
			var stderr bytes.Buffer
			if code := cli.Run(t.Context(), newRoot, append([]string{"serve"}, c.args...), &stderr); code != cli.ExitUsage {
				t.Errorf("got exit code %d, want %d", code, cli.ExitUsage)
			}
			rest := stderr.String()
			for _, want := range c.want {
				_, after, found := strings.Cut(rest, want)
				if !found {
					t.Fatalf("no %q in\n%s", want, stderr.String())
				}
				rest = after
			}
		})
	}
}

// The usage lists every option once, and Spark's in their own group.
func TestUsageListsEveryOption(t *testing.T) {
	usage := newServe().UsageString()
	if !strings.HasPrefix(usage, "Usage: MesosClusterDispatcher [options]\n") {
		t.Errorf("got %q, want Spark's usage line first", usage)
	}
	_, options, _ := strings.Cut(usage, "\nOptions of Spark's dispatcher:\n")
	sparks, rest, _ := strings.Cut(options, "\nReplication:\n")
	for _, option := range []string{"-h, --host ", "-p, --port ", "--webui-port ", "--name ", "-m, --master ", "-z, --zk ",
		"--properties-file ", "--conf ", "--verbose ", "--help "} {
		assert.Equal(t, option+": the mentions among Spark's options", strings.Count(sparks, option), 1)
		assert.Equal(t, option+": it is among the other options", strings.Contains(rest, "  "+option), false)
	}
	var out bytes.Buffer
	c := newServe()
	c.SetOut(&out)
	c.SetArgs([]string{"--help"})
	if err := c.Execute(); err != nil || !strings.Contains(out.String(), usage) {
		t.Errorf("--help: got %v, %s, want the usage", err, out.String())
	}
}

func TestServeAppliesItsOptionsAndDefaults(t *testing.T) {
	cleanEnv(t)
	t.Run("defaults", func(t *testing.T) {
		cfg, out := mustServe(t)
		assert.Equal(t, "RESTAddr", cfg.RESTAddr, "127.0.0.1:7077")
		assert.Equal(t, "WebUIAddr", cfg.WebUIAddr, "127.0.0.1:8081")
		assert.Equal(t, "Name", cfg.Name, "Spark Cluster")
		assert.Equal(t, "Master", cfg.Master, "m:5050")
		assert.Equal(t, "PublicHost", cfg.PublicHost, "127.0.0.1")
		assert.Equal(t, "Spark.Len", cfg.Spark.Len(), 0)
		assert.Equal(t, "output", out, "")
	})
	t.Run("short and long forms", func(t *testing.T) {
		cfg, _, err := serveConfig(t, "-m", "mesos://localhost:5050", "--name", "myFramework", "-p", "1212", "-h", "localhost", "--webui-port", "2323")
		assert.NoError(t, err)
		assert.Equal(t, "RESTAddr", cfg.RESTAddr, "localhost:1212")
		assert.Equal(t, "WebUIAddr", cfg.WebUIAddr, "localhost:2323")
		assert.Equal(t, "Name", cfg.Name, "myFramework")
		assert.Equal(t, "Master", cfg.Master, "localhost:5050")
		assert.Equal(t, "RaftAddr", cfg.RaftAddr, "localhost:1312")
	})
	t.Run("the ZooKeeper of the masters keeps its scheme", func(t *testing.T) {
		cfg, _, err := serveConfig(t, "-m", "mesos://zk://z1:2181,z2:2181/mesos")
		if err != nil || cfg.Master != "zk://z1:2181,z2:2181/mesos" {
			t.Errorf("got %q %v, want the ZooKeeper URL unchanged", cfg.Master, err)
		}
	})
	t.Run("an IPv6 address in brackets", func(t *testing.T) {
		cfg, _ := mustServe(t, "--host", "[::1]")
		assert.Equal(t, "RESTAddr", cfg.RESTAddr, "[::1]:7077")
		assert.Equal(t, "PublicHost", cfg.PublicHost, "::1")
		assert.Equal(t, "RaftAddr", cfg.RaftAddr, "[::1]:7177")
	})
	t.Run("SPARK_PUBLIC_DNS is the public name", func(t *testing.T) {
		t.Setenv("SPARK_PUBLIC_DNS", "public.example")
		cfg, _ := mustServe(t)
		assert.Equal(t, "PublicHost", cfg.PublicHost, "public.example")
		assert.Equal(t, "RESTAddr", cfg.RESTAddr, "127.0.0.1:7077")
		if cfg, _ := mustServe(t, "--public-host", "other.example"); cfg.PublicHost != "other.example" {
			t.Errorf("PublicHost = %q, want other.example", cfg.PublicHost)
		}
	})
}

// A node that listens on all addresses must not tell others to connect to
// 0.0.0.0.
func TestANodeOnAWildcardAddressAdvertisesItsHostName(t *testing.T) {
	cleanEnv(t)
	name, err := os.Hostname()
	assert.NoError(t, err)
	for _, host := range []string{"0.0.0.0", "[::]"} {
		cfg, _ := mustServe(t, "--host", host, "--allow-unauthenticated", "--conf=spark.mesos.dispatcher.allowPlainRaft=true")
		if cfg.PublicHost != name || cfg.RaftAdvertise != net.JoinHostPort(name, "7177") || len(cfg.Peers) != 1 || cfg.Peers[0].Raft != cfg.RaftAdvertise {
			t.Errorf("%s: got PublicHost %q, RaftAdvertise %q and peers %v, want %s, with port 7177 as the only peer", host, cfg.PublicHost, cfg.RaftAdvertise, cfg.Peers, name)
		}
	}
	cfg, _ := mustServe(t, "--host", "0.0.0.0", "--allow-unauthenticated", "--conf=spark.mesos.dispatcher.allowPlainRaft=true",
		"--public-host", "[2001:db8::1]", "--peers", "n1=h1:7177,n2=h2:7177")
	assert.Equal(t, "PublicHost", cfg.PublicHost, "2001:db8::1")
	assert.Equal(t, "RaftAdvertise", cfg.RaftAdvertise, "")
	assert.Equal(t, "RaftAddr", cfg.RaftAddr, "h1:7177")
	for _, wrong := range []string{"h:1", "http://h", "a b", "[h]"} {
		if _, _, err := serveConfig(t, "--master", "mesos://m:1", "--public-host", wrong); err == nil || !strings.Contains(err.Error(), "without a port") {
			t.Errorf("%s: got %v, want an error with %q", wrong, err, "without a port")
		}
	}
}

func TestVerbosePrintsTheSettings(t *testing.T) {
	cleanEnv(t)
	path := clitest.File(t, "p.conf", "spark.b=2\nspark.mesos.secret=hunter2\nother=3\n")
	_, out := mustServe(t, "--verbose", "--properties-file", path, "--conf", "spark.a=1", "--conf", "spark.mesos.uris=http://u:hunter2@h/x", "--conf", "other=2")
	want := "Using host: 127.0.0.1\nUsing port: 7077\nUsing webUiPort: 8081\nFramework Name: Spark Cluster\nUsing properties file: " + path +
		"\nSpark Config properties set:\n(spark.a,1)\n(spark.b,2)\n(spark.mesos.secret,*********(redacted))\n(spark.mesos.uris,http://*********(redacted)@h/x)\n"
	if diff := cmp.Diff(want, out); diff != "" {
		t.Errorf("mismatch (-want +got):\n%s", diff)
	}
	t.Run("names the default file", func(t *testing.T) {
		path := clitest.File(t, "spark-defaults.conf", "")
		t.Setenv("SPARK_CONF_DIR", filepath.Dir(path))
		if _, out := mustServe(t, "--verbose"); !strings.Contains(out, "Using properties file: "+path+"\n") {
			t.Errorf("got %q, want a line that names the properties file %s", out, path)
		}
	})
}

// As in Spark: --conf, then JVM system properties, then the properties file.
func TestConfOverridesJVMOptionsAndThePropertiesFile(t *testing.T) {
	cleanEnv(t)
	path := clitest.File(t, "p.conf", "spark.a file\nspark.b file\nspark.c: file \nother=file\n")
	t.Setenv("SPARK_DAEMON_JAVA_OPTS", `-Xmx1g -Dspark.a=jvm "-Dspark.b=of the jvm" -Dother=jvm`)
	cfg, _ := mustServe(t, "--properties-file", path, "--conf", "spark.a=flag=1", "--conf", "other=flag")
	want := map[string]string{"spark.a": "flag=1", "spark.b": "of the jvm", "spark.c": "file"}
	if diff := cmp.Diff(want, cfg.Spark.Map()); diff != "" {
		t.Errorf("mismatch (-want +got):\n%s", diff)
	}
	t.Run("the last of equal --conf counts", func(t *testing.T) {
		cfg, _ := mustServe(t, "--conf", "spark.a=1", "--conf", "spark.a=2")
		if got := cfg.Spark.Text("spark.a", ""); got != "2" {
			t.Errorf("got %q, want %q", got, "2")
		}
	})
	t.Run("JVM options that do not end are refused", func(t *testing.T) {
		t.Setenv("SPARK_DAEMON_JAVA_OPTS", `-Dspark.a="x`)
		_, _, err := serveConfig(t, "--master", "mesos://m:1")
		if cli.ExitCode(err) != cli.ExitUsage || !strings.Contains(err.Error(), "SPARK_DAEMON_JAVA_OPTS") {
			t.Errorf("got %v, want a usage error that names SPARK_DAEMON_JAVA_OPTS", err)
		}
	})
}

func TestTheDefaultPropertiesFileIsFoundAsInSpark(t *testing.T) {
	cleanEnv(t)
	home := t.TempDir()
	assert.NoError(t, os.Mkdir(filepath.Join(home, "conf"), 0o700))
	assert.NoError(t, os.WriteFile(filepath.Join(home, "conf", "spark-defaults.conf"), []byte("spark.from home"), 0o600))
	from := func(args ...string) string {
		t.Helper()
		cfg, _ := mustServe(t, args...)
		return cfg.Spark.Text("spark.from", "nowhere")
	}
	if got := from(); got != "nowhere" {
		t.Errorf("without Spark: got %s, want nowhere", got)
	}
	t.Setenv("SPARK_HOME", home)
	if got := from(); got != "home" {
		t.Errorf("SPARK_HOME: got %s, want home", got)
	}
	t.Setenv("SPARK_CONF_DIR", filepath.Dir(clitest.File(t, "spark-defaults.conf", "spark.from dir")))
	if got := from(); got != "dir" {
		t.Errorf("SPARK_CONF_DIR: got %s, want dir", got)
	}
	if got := from("--properties-file", clitest.File(t, "mine", "spark.from flag")); got != "flag" {
		t.Errorf("--properties-file: got %s, want flag", got)
	}
	t.Setenv("SPARK_CONF_DIR", t.TempDir())
	if got := from(); got != "nowhere" {
		t.Errorf("SPARK_CONF_DIR without the file: %s", got)
	}
	if _, _, err := serveConfig(t, "--master", "mesos://m:1", "--properties-file", "/no/such"); err == nil || !strings.Contains(err.Error(), "/no/such does not exist") {
		t.Errorf("got %v, want an error that /no/such does not exist", err)
	}
}

func TestOnlyAGivenSnapshotThresholdIsFixed(t *testing.T) {
	for want, args := range map[uint64][]string{
		0:    nil,
		8192: {"--snapshot-entries", "8192"},
		100:  {"--config", clitest.File(t, "node.conf", "snapshot-entries = 100\n")},
	} {
		if cfg, _ := mustServe(t, args...); cfg.SnapshotEntries != want {
			t.Errorf("%q: the threshold is %d, want %d", args, cfg.SnapshotEntries, want)
		}
	}
}

func TestServeChecksTheValuesOfItsFlags(t *testing.T) {
	cleanEnv(t)
	for flags, want := range map[string]string{
		"--log-format json --log-store bolt":                          "<nil>",
		"--auth-reads --rest-client-ca ca --rest-cert c --rest-key k": "<nil>",
		"--port 7000 --spark-port 7000 --trust-from 127.0.0.1/32":     "must differ",
		"--node-id n1 --peers n1=localhost:1=localhost:2=localhost:3": "must be id=host:port",
		"--node-id n1 --peers n1=localhost:1,=localhost:2":            "must be id=host:port",
		"--host [127.0.0.1]": "must be a host",
	} {
		_, _, err := serveConfig(t, strings.Fields("--master mesos://m:5050 "+flags)...)
		assert.Contains(t, fmt.Sprint(flags, ": ", err), want)
	}
	cfg, _ := mustServe(t, "--node-id", "n1", "--peers", "n1=localhost:1=localhost:2")
	assert.Elements(t, "the peers", cfg.Peers, []node.Peer{{ID: "n1", Raft: "localhost:1", REST: "localhost:2"}})
	cfg, _ = mustServe(t, "--host", "localhost", "--port", "0")
	assert.Equal(t, "the Raft address with --port 0", cfg.RaftAddr, "localhost:0")
}
