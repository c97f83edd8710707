package servers

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// A file sets what flags set; flags override it, and properties one by one.
func TestServeReadsItsConfigurationFile(t *testing.T) {
	cleanEnv(t)
	path := clitest.File(t, "node.conf", `
# a comment
master = mesos://m1:5050,m2:5050
port=1000
webui-port = 2000
name = "Spark #1"
backends = false
trust-from = 10.1.0.0/16, 10.2.0.0/16
trust-from = 10.3.0.0/16
conf = spark.a=file
conf = spark.b=file
conf = spark.c='c d'
conf = "spark.d='d'"
node-id = 'n1'
`)
	cfg, _, err := serveConfig(t, "--config", path, "--port", "1001", "--conf", "spark.a=flag")
	if err != nil {
		t.Fatal(err)
	}
	assert.Equal(t, "Master", cfg.Master, "m1:5050,m2:5050")
	assert.Equal(t, "RESTAddr", cfg.RESTAddr, "127.0.0.1:1001")
	assert.Equal(t, "WebUIAddr", cfg.WebUIAddr, "127.0.0.1:2000")
	assert.Equal(t, "Name", cfg.Name, "Spark #1")
	assert.Equal(t, "Backends", cfg.Backends, false)
	assert.Equal(t, "len(REST.Auth.TrustedNetworks)", len(cfg.REST.Auth.TrustedNetworks), 3)
	if diff := cmp.Diff(map[string]string{"spark.a": "flag", "spark.b": "file", "spark.c": "c d", "spark.d": "'d'"}, cfg.Spark.Map()); diff != "" {
		t.Errorf("mismatch (-want +got):\n%s", diff)
	}
}

// Nothing starts with a file that contains a mistake, and one look shows them all.
func TestMistakesInAConfigurationFileAreUsageErrors(t *testing.T) {
	cleanEnv(t)
	for text, want := range map[string]string{
		"webui-prot = 1":             `:1: unknown key "webui-prot"; did you mean "webui-port"?`,
		"--port = 1":                 `:1: unknown key "--port"; did you mean "port"?`,
		"colour = red":               `:1: unknown key "colour"; 'ha-dispatcher serve --help' lists the names`,
		"config = other":             `:1: unknown key "config"`,
		"\nport = many":              `:2: port = many: must be an integer`,
		"backends = off":             `:1: backends = off: must be true or false`,
		"spark.mesos.role = batch":   `:1: unknown key "spark.mesos.role"; write a property as 'conf = spark.mesos.role=VALUE'`,
		"\ufeffcolour = red\r\n":     `:1: unknown key "colour"`, // as Windows saves it
		"peers = n1=h1:1;n2=h2:1":    `:1: --peers "n1=h1:1;n2=h2:1": must be id=host:port`,
		"port = 1\n\nport = 2":       `:3: port is already set in line 1`,
		"port 7077":                  `:1: must be KEY = VALUE`,
		"host = h1 # the first":      `:1: the value of host contains " #"`,
		`name = 'Prod' Spark`:        `:1: the value of name must end with its closing quote`,
		`name = "Spark`:              `:1: the value of name must end with its closing quote`,
		"port = 65536":               `:1: --port 65536: must be a port`,
		"log-format = yaml":          `:1: --log-format yaml: must be text or json`,
		"raft-cert = /x":             `:1: --raft-cert, --raft-key and --raft-ca must be set together`,
		"auth-reads = true":          `:1: --auth-reads needs --auth-tokens or --rest-client-ca`,
		"webui-key = /x":             `--webui-cert and --webui-key must be set together`,
		"webui-port = 7077":          `:1: --webui-port 7077: must differ from --port`,
		"spark-port = 8081":          `:1: --spark-port 8081: must differ from --port and --webui-port`,
		"spark-port = 6066":          `:1: --spark-port needs --trust-from`,
		"peers = n1=h1,n2=h2":        `:1: --peers "n1=h1": must be id=host:port`,
		"peers = n1=h1:1,n2=h2:1":    `other machines cannot reach this node as 127.0.0.1: set --public-host`,
		"port = x\ncolour = red":     `:2: unknown key "colour"`,
		"port = -1\nwebui-port = -1": `:2: --webui-port -1: must be a port`,
	} {
		path := clitest.File(t, "node.conf", text)
		for _, line := range [][]string{{"serve", "--master", "mesos://m:1", "--config", path}, {"config", "check", path, "--master", "mesos://m:1"}} {
			if code, out := command(t, line...); code != cli.ExitUsage || !strings.Contains(out, want) {
				t.Errorf("%s: %q: exit code %d, no %q in\n%s", line[0], text, code, want, out)
			}
		}
	}
	if code, out := command(t, "serve", "--config", "/no/such.conf"); code != cli.ExitUsage || !strings.Contains(out, "/no/such.conf") {
		t.Errorf("without the file: got exit code %d, want %d with %q:\n%s", code, cli.ExitUsage, "/no/such.conf", out)
	}
}

func TestConfigCheckFindsTwoListenersOnOnePort(t *testing.T) {
	cleanEnv(t)
	for text, want := range map[string]string{
		"pprof = 127.0.0.1:7077":     ":1: --pprof 127.0.0.1:7077: must differ from --port",
		"pprof = localhost:8081":     ":1: --pprof localhost:8081: must differ from --webui-port",
		"pprof = 127.0.0.1:7177":     ":1: --pprof 127.0.0.1:7177: must differ from --raft-addr",
		"raft-addr = 127.0.0.1:7077": ":1: --raft-addr 127.0.0.1:7077: must differ from --port",
		"webui-port = 7177":          ":1: --raft-addr 127.0.0.1:7177: must differ from --webui-port",
		"pprof = [::1]:7077":         ": ok",

		"pprof = 127.0.0.1:0\nport = 0":                                        ": ok",
		"pprof = :7077\nallow-unauthenticated = true":                          ":1: --pprof :7077: must differ from --port",
		"pprof = 127.0.0.1:7077\nhost = 0.0.0.0\nallow-unauthenticated = true": ":1: --pprof 127.0.0.1:7077: must differ from --port",
		"pprof = 127.0.0.1:6066\nspark-port = 6066\ntrust-from = 127.0.0.0/8":  ":1: --pprof 127.0.0.1:6066: must differ from --spark-port",
	} {
		_, out := command(t, "config", "check", clitest.File(t, "node.conf", text), "--master", "mesos://m:1", "--data-dir", t.TempDir())
		assert.Contains(t, out, want)
	}
}

func TestConfigCheckWarnsOfAHoldThatHoldsNothing(t *testing.T) {
	cleanEnv(t)
	for set, warns := range map[int]bool{commandset.Oldest: false, commandset.Oldest + 1: true} {
		text := fmt.Sprint("master = mesos://m:1\nconf = spark.mesos.dispatcher.holdCommandSet=", set)
		code, out := command(t, "config", "check", clitest.File(t, "node.conf", text), "--data-dir", t.TempDir())
		assert.Equal(t, "the exit code, after "+out, code, cli.ExitOK)
		assert.Equal(t, "whether there is a warning in "+out, strings.Contains(out, fmt.Sprint("set it to ", commandset.Oldest)), warns)
	}
}

// The check reads what the file names, and reports everything at once.
func TestConfigCheckFindsWhatServeWouldRefuse(t *testing.T) {
	cleanEnv(t)
	dir := t.TempDir()
	if err := nodeadmin.CreateCertificates(io.Discard, dir, []string{"n1=h1"}, 24*time.Hour); err != nil {
		t.Fatal(err)
	}
	good := `master = mesos://m:5050
host = localhost
data-dir = ` + dir + `/data
raft-cert = ` + dir + `/n1/node.pem
raft-key = ` + dir + `/n1/node.key
raft-ca = ` + dir + `/n1/ca.pem
`
	code, out := command(t, "config", "check", clitest.File(t, "node.conf", good))
	if code != cli.ExitOK || !strings.Contains(out, "node.conf: ok\n") {
		t.Errorf("a good file: got exit code %d, want 0 with %q:\n%s", code, "node.conf: ok\n", out)
	}
	assert.Contains(t, out, "serves only its own Unix user and root")
	tokens := clitest.File(t, "tokens", "ann:short")
	bad := strings.NewReplacer("/n1/node.key", "/ca.key", "/data", "/none/data").Replace(good) +
		"encryption-key-file = " + tokens + "\nauth-tokens = " + tokens + "\nwebui-cert = /no/cert\nwebui-key = /no/key\nconf = spark.mesos.maxDrivers=few\npprof = :6060\n"
	code, out = command(t, "config", "check", clitest.File(t, "node.conf", bad))
	for _, want := range []string{
		"private key does not match", "token of at least", "line 1: must be a key", "/no/cert", "spark.mesos.maxDrivers", ":3: --data-dir",
		":12: --pprof :6060 would get tokens",
	} {
		if code == cli.ExitOK || !strings.Contains(out, want) {
			t.Errorf("exit code %d, no %q in\n%s", code, want, out)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "data")); left != nil {
		t.Error("the check has created the data directory")
	}
}

// The files of another node, a host that was misspelt, and last year's certificates.
func TestConfigCheckFindsCertificatesThatOthersRefuse(t *testing.T) {
	cleanEnv(t)
	for nodes, c := range map[string]struct {
		valid time.Duration
		want  []string
	}{
		"n1=h1":  {time.Hour, []string{": ok"}},
		"n2=h2":  {time.Hour, []string{":3: --raft-cert ", "is for node n2, not for n1", ":6: --rest-cert ", "valid for n2, localhost, h2, not h1"}},
		"n1=h7":  {time.Hour, []string{":6: --rest-cert ", "valid for n1, localhost, h7, not h1"}},
		"n1=h1,": {-time.Minute, []string{":3: --raft-cert ", ":6: --rest-cert ", ": expired on"}},
	} {
		dir := t.TempDir()
		assert.NoError(t, nodeadmin.CreateCertificates(io.Discard, dir, []string{strings.TrimSuffix(nodes, ",")}, c.valid))
		files := dir + "/" + nodes[:2]
		text := "master = mesos://m:5050\nhost = h1\nraft-cert = " + files + "/node.pem\nraft-key = " + files +
			"/node.key\nraft-ca = " + files + "/ca.pem\nrest-cert = " + files + "/node.pem\nrest-key = " + files + "/node.key\nauth-tokens = " +
			clitest.File(t, "tokens", "me:0123456789abcdef") +
			"\nallow-plain-http = true\nconf = spark.mesos.dispatcher.taskUser=jobs\ndata-dir = " + dir
		_, out := command(t, "config", "check", clitest.File(t, "node.conf", text))
		for _, want := range c.want {
			if !strings.Contains(out, want) {
				t.Errorf("%s: no %q in\n%s", nodes, want, out)
			}
		}
	}
}

// Everybody on the host can read a file that was copied carelessly.
func TestConfigCheckWarnsOfWorldReadableSecrets(t *testing.T) {
	cleanEnv(t)
	for key, content := range map[string]string{
		"auth-tokens":         "ann:0123456789abcdef",
		"encryption-key-file": "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=",
	} {
		secret := clitest.File(t, key, content)
		if err := os.Chmod(secret, 0o644); err != nil {
			t.Fatal(err)
		}
		conf := clitest.File(t, "node.conf", "master = mesos://m:5050\n"+key+" = "+secret+"\ndata-dir = "+t.TempDir()+
			"\nconf = spark.mesos.dispatcher.taskUser=jobs")
		if code, out := command(t, "config", "check", conf); code != cli.ExitOK || !strings.Contains(out, "run 'chmod o= "+secret+"'") {
			t.Errorf("%s: got exit code %d, want 0 and the advice to run chmod:\n%s", key, code, out)
		}
	}
}

func TestConfigCheckListsEveryChangeOfAccessAtOnce(t *testing.T) {
	cleanEnv(t)
	dir := t.TempDir()
	assert.NoError(t, nodeadmin.CreateCertificates(io.Discard, dir, []string{"n1=h1"}, time.Hour))
	text := strings.ReplaceAll(`master = mesos://m:5050
host = h1
data-dir = DIR
allow-unauthenticated = true
rest-cert = DIR/n1/node.pem
rest-key = DIR/n1/node.key
rest-client-ca = DIR/n1/ca.pem
`, "DIR", dir)
	code, out := command(t, "config", "check", clitest.File(t, "node.conf", text))
	assert.Equal(t, "the exit code", code, cli.ExitUsage)
	assert.Contains(t, out, "allowPlainRaft=true", "--rest-client-role", "runJobsAsNodeUser=true", "--allow-plain-http",
		"reading needs a token")

	text += "conf = spark.mesos.dispatcher.allowPlainRaft=true\nrest-client-role = *=read\nconf = spark.mesos.dispatcher.taskUser=jobs\n"
	text += "allow-plain-http = true\n"
	for more, warns := range map[string]bool{"": true, "auth-reads = true": false, "auth-reads = false": false} {
		code, out := command(t, "config", "check", clitest.File(t, "node.conf", text+more))
		assert.Equal(t, "the exit code with "+more, code, cli.ExitOK)
		assert.Equal(t, "a warning with "+more, strings.Contains(out, "reading needs a token"), warns)
	}
}

// The example of the installation is accepted as printed, except for the directories.
func TestTheInstallationGuidesConfigurationIsValid(t *testing.T) {
	cleanEnv(t)
	page, err := os.ReadFile("../../../../docs/installation.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, found := strings.Cut(string(page), "```\nnode-id = n1\n")
	text, _, ended := strings.Cut(text, "```")
	assert.Equal(t, "the page has a configuration file", found, true)
	assert.Equal(t, "the block with the configuration file ends", ended, true)
	dir := t.TempDir()
	if err := nodeadmin.CreateCertificates(io.Discard, dir, []string{"n1=h1"}, 24*time.Hour); err != nil {
		t.Fatal(err)
	}
	text = strings.NewReplacer("/etc/ha-dispatcher/tokens", clitest.File(t, "tokens", "me:0123456789abcdef"),
		"/etc/ha-dispatcher", dir+"/n1", "/var/lib/ha-dispatcher", dir).Replace(text)
	if code, out := command(t, "config", "check", clitest.File(t, "node.conf", text)); code != cli.ExitOK {
		t.Errorf("got exit code %d, want 0:\n%s", code, out)
	}
}

func TestConfigurationFilesHaveTheSyntaxOfFlags(t *testing.T) {
	f := serveFlags{configFile: filepath.Join(t.TempDir(), "node.conf")}
	assert.NoError(t, os.WriteFile(f.configFile, []byte("backup-interval = 1d\n"), 0o600))
	serve, _, err := newRoot().Find([]string{"serve"})
	assert.NoError(t, err)
	_, err = cli.ApplyConfigFile(f.configFile, serve.Flags(), newServe())
	assert.NoError(t, err)
	assert.Equal(t, "backup-interval", serve.Flag("backup-interval").Value.String(), "24h0m0s")
}
