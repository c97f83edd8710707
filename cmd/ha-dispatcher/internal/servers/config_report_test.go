package servers

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// mistakesIn runs a command, and returns its exit code and the lines of its error.
func mistakesIn(t *testing.T, args ...string) (code int, lines []string) {
	t.Helper()
	code, out := command(t, args...)
	if _, report, found := strings.Cut(out, "Error: "); found {
		lines = strings.Split(strings.TrimSpace(report), "\n")
	}
	return code, lines
}

// A file of 0.9.0 that needs two changes for the upgrade, and has mistakes of every kind besides.
func TestOneRunListsEveryMistakeOnce(t *testing.T) {
	cleanEnv(t)
	dir := t.TempDir()
	assert.NoError(t, nodeadmin.CreateCertificates(io.Discard, dir, []string{"n1=h1"}, -time.Minute))
	properties := clitest.File(t, "spark.conf", "# limits\nspark.mesos.maxDrivers few\n")
	settings := []struct{ line, want string }{
		{"master = mesos://m:5050", ""},
		{"properties-file = " + properties, ""},
		{"conf = spark.mesos.dispatcher.holdCommandSet=11", "12"},
		{"pprof = true", "must be host:port, such as 127.0.0.1:6060"},
		{"webui-prot = 8082", `did you mean "webui-port"?`},
		{"port = 8081", ""}, // it equals the port of the web UI only because of the line above
		{"backends = off", "must be true or false"},
		{"log-format = yaml", "must be text or json"},
		{"profile = moon", "lan"},
		{"log-store = tape", "must be wal or bolt"},
		{"snapshot-entries = 0", "must be at least 1"},
		{"allow-from = 10.1.0.0/16", ""},
		{"allow-from = 10.2", "must be a network"},
		{"allow-from = 10.3", "must be a network"},
		{"peers = n1=h1", "must be id=host:port"},
		{"conf = spark.authenticate.secret=hunter2", "Remove spark.authenticate.secret"},
		{"conf = spark.mesos.role=a b", "whitespace"},
		{"conf = spark.mesos.gpus.max=-1", "0 or more"},
		{"conf = spark.mesos.dispatcher.preemptGrace=31s", "between 0s and 30s"},
		{"conf = spark.mesos.dispatcher.app.failoverTimeout=31d", "must be between"},
		{"auth-tokens = /no/tokens", "/no/tokens"},
		{"encryption-key-file = /no/keys", "/no/keys"},
		{"webui-key = /no/key", "must be set together"},
		{"data-dir = " + dir + "/none/data", "no such file"},
		{"backup-dir = s3://bucket", "mount the storage"},
		{"backup-keep = 0", "must be at least 1"},
		{"rest-cert = " + dir + "/n1/node.pem", "'ha-dispatcher tls create' renews"},
		{"rest-key = " + dir + "/n1/node.key", ""},
	}
	text := ""
	for _, s := range settings {
		text += s.line + "\n"
	}
	path := clitest.File(t, "node.conf", text)
	want := map[string]string{properties + ":2": "a whole number"}
	var wantOrder, order []string
	for i, s := range settings {
		if s.want != "" {
			want[fmt.Sprint(path, ":", i+1)] = s.want
			wantOrder = append(wantOrder, fmt.Sprint(path, ":", i+1))
		}
	}
	code, lines := mistakesIn(t, "config", "check", path)
	assert.Equal(t, "the exit code", code, cli.ExitUsage)
	got := map[string]string{}
	for _, line := range lines {
		position, message, _ := strings.Cut(line, ": ")
		if want[position] == "" || got[position] != "" {
			t.Errorf("got an unexpected or repeated error: %s", line)
		}
		got[position] = message
		order = append(order, position)
	}
	assert.Equal(t, "the order", fmt.Sprint(order), fmt.Sprint(append(wantOrder, properties+":2")))
	for position, remedy := range want {
		if !strings.Contains(got[position], remedy) {
			t.Errorf("%s: got %q, want an error with %q", position, got[position], remedy)
		}
	}
	code, linesOfServe := mistakesIn(t, "serve", "--config", path)
	assert.Equal(t, "the exit code of serve", code, cli.ExitUsage)
	assert.Elements(t, "the errors of serve", linesOfServe, lines)
}

// Each line of a file that uses most flags is spoiled in turn, in several ways.
func TestAMistakeInAFlagHasNoFollowUpErrors(t *testing.T) {
	cleanEnv(t)
	dir := t.TempDir()
	assert.NoError(t, nodeadmin.CreateCertificates(io.Discard, dir, []string{"n2=h2"}, time.Hour))
	cert, key := dir+"/n2/node.pem", dir+"/n2/node.key"
	ca := dir + "/n2/ca.pem"
	good := []string{
		"master = mesos://m:5050", "node-id = n2", "host = h2", "port = 8081", "webui-port = 7077", "peers = n1=h1:7177,n2=h2:7177",
		"data-dir = " + dir + "/data", "raft-cert = " + cert, "raft-key = " + key, "raft-ca = " + ca, "rest-cert = " + cert,
		"rest-key = " + key, "rest-client-ca = " + ca, "webui-cert = " + cert, "webui-key = " + key, "auth-reads = true",
		"auth-tokens = " + clitest.File(t, "tokens", "me:0123456789abcdef"), "spark-port = 6066", "trust-from = 10.1.0.0/16",
		"backup-keep = 3", "backup-dir = " + dir + "/backups", "pprof = 127.0.0.1:6060", "profile = wan",
		"rest-client-role = *=read", "conf = spark.mesos.dispatcher.taskUser=jobs",
	}
	check := func(text string) (path string, lines []string) {
		path = clitest.File(t, "node.conf", text)
		_, lines = mistakesIn(t, "config", "check", path)
		return path, lines
	}
	_, lines := check(strings.Join(good, "\n"))
	assert.Elements(t, "the errors in the good file", lines, nil)
	for i, line := range good {
		name, value, _ := strings.Cut(line, " = ")
		for _, wrong := range []string{name + "x = " + value, name + " " + value, line + " # why", name + " = /dev/null/a:b"} {
			path, lines := check(strings.Replace(strings.Join(good, "\n"), line, wrong, 1))
			if position := fmt.Sprint(path, ":", i+1, ": "); len(lines) != 1 || !strings.HasPrefix(lines[0], position) {
				t.Errorf("%s: got %q, want one error at line %d", wrong, lines, i+1)
			}
		}
	}
}

func TestAMistakeInAPropertyIsReportedOnceWithItsPosition(t *testing.T) {
	cleanEnv(t)
	refused := 0
	for _, key := range sparkconf.Keys() {
		if key.Readers&(sparkconf.Dispatcher|sparkconf.WebUI) == 0 {
			continue
		}
		for _, value := range []string{"-1s", "a (b", "99999999999d"} {
			name := strings.TrimSuffix(key.Name, ".")
			if name != key.Name {
				name += ".x"
			}
			path := clitest.File(t, "node.conf", "master = mesos://m:5050\nconf = "+name+"="+value)
			_, lines := mistakesIn(t, "config", "check", path, "--data-dir", t.TempDir())
			if len(lines) > 1 || (len(lines) == 1 && !strings.HasPrefix(lines[0], path+":2: ")) {
				t.Errorf("%s=%s: got %q, want at most one error, at line 2", name, value, lines)
			}
			refused += len(lines)
		}
	}
	if refused < 50 {
		t.Errorf("%d values were refused, want most of them", refused)
	}
}

func TestAMalformedPropertyIsReportedAtItsOwnLine(t *testing.T) {
	cleanEnv(t)
	path := clitest.File(t, "node.conf", "master = mesos://m:5050\nconf = spark.a 8\nconf = spark.b -Dx=y\nconf = spark.c = 1\n")
	_, lines := mistakesIn(t, "config", "check", path, "--data-dir", t.TempDir())
	assert.Equal(t, "the mistakes", len(lines), 2)
	assert.Contains(t, strings.Join(lines, "\n"), path+":2: --conf spark.a …", path+`:3: --conf "spark.b …"`)
}
