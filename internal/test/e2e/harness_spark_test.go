package e2e_test

import (
	"archive/zip"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// This file plays Spark on the agents, because a JVM per driver would be too slow. Everything
// around it is real: the command, the environment and the fetched files of the task, the
// registration of its application, and the executors' tasks.

// sparkClass starts an executor, which only keeps its connection to the driver, and ends with it.
const sparkClass = `#!/bin/bash
for word; do case $word in spark://*) driver=${word##*@} ;; esac; done
exec 3<> "/dev/tcp/${driver/:/\/}" && exec cat <&3
`

// installSpark creates a directory like Spark's, in which this program is spark-submit. It is also
// added to the PATH, where 'ha-dispatcher dev' expects it.
func installSpark(t *testing.T, dir string) (home string) {
	t.Helper()
	home = filepath.Join(dir, "spark")
	bin := filepath.Join(home, "bin")
	this, err := os.Executable()
	if err = errors.Join(err, os.MkdirAll(bin, 0o755), os.Symlink(this, filepath.Join(bin, "spark-submit")),
		os.WriteFile(filepath.Join(bin, "spark-class"), []byte(sparkClass), 0o755),
		os.WriteFile(filepath.Join(home, "app.jar"), nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	return home
}

// runsOnSpark returns a driver that works for a while once it has an executor.
func (j journal) runsOnSpark(home, name, seconds string) command {
	return command{name: name, app: filepath.Join(home, "app.jar"), args: []string{j.path, name, seconds}}
}

// playSpark is the driver, started as spark-submit by an agent.
func playSpark(words []string) error {
	conf := make(map[string]string)
	for ; len(words) > 1 && strings.HasPrefix(words[0], "--"); words = words[2:] {
		name, value := words[0], words[1]
		if name == "--conf" {
			name, value, _ = strings.Cut(value, "=")
		}
		conf[name] = value
	}
	if strings.HasSuffix(conf["--class"], ".ExitIfThrown") { // it takes the job's class as an argument
		words = slices.Delete(words, 1, 2)
	}
	if len(words) != 4 { // the application and its arguments
		return fmt.Errorf("arguments %q", words)
	}
	note := func(what string) error {
		dir, err := os.Getwd()
		if err != nil {
			return err
		}
		file, err := os.OpenFile(words[1], os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return err
		}
		defer file.Close()
		_, err = fmt.Fprintln(file, what, words[2], os.Getpid(), time.Now().UnixNano(), dir)
		return err
	}
	if err := note("start"); err != nil {
		return err
	}
	if err := work(conf, words[3]+"s"); err != nil {
		return errors.Join(err, note("fail"))
	}
	return note("end")
}

// work does what a driver does with the plug-in: it registers its application, waits for an
// executor, works and stops the application.
func work(conf map[string]string, takes string) error {
	duration, err := time.ParseDuration(takes)
	if err != nil {
		return err
	}
	plugin, err := zip.OpenReader(conf["--jars"])
	if err != nil {
		return fmt.Errorf("the plug-in: %w", err)
	}
	plugin.Close()
	ctx := context.Background()
	cl, err := pluginClient(conf)
	if err != nil {
		return err
	}
	defer cl.Close()
	framework := regexp.MustCompile(`-Dspark\.mesos\.driver\.frameworkId=(\S+)`).FindStringSubmatch(os.Getenv("SPARK_SUBMIT_OPTS"))
	submit, err := exec.LookPath(os.Args[0])
	if err != nil || framework == nil {
		return fmt.Errorf("no framework id in SPARK_SUBMIT_OPTS, or %w", err)
	}
	app, closeDriver, err := application("driver-" + client.NewKey())
	if err != nil {
		return err
	}
	defer closeDriver()
	app.SparkHome = filepath.Dir(filepath.Dir(submit))
	app.Properties["spark.mesos.driver.frameworkId"] = framework[1]
	st, _, err := cl.RegisterApp(ctx, app, client.NewKey(), 10*time.Second)
	if err != nil {
		return fmt.Errorf("register: %w", err)
	}
	own := cl.ForApp(st)
	for e, err := range own.AppEvents(ctx, st.ID, 0) {
		if err != nil {
			return fmt.Errorf("events: %w", err)
		}
		if e.Executor != nil && e.Executor.State == "RUNNING" {
			break
		}
	}
	time.Sleep(duration)
	_ = own.StopApp(ctx, st.ID, "done") // otherwise, it ends with the driver's task
	return nil
}

// application returns what the driver of an application registers. Its executors can connect to it
// until it is closed.
func application(id string) (a api.Application, closeDriver func(), err error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return a, nil, err
	}
	var executors []net.Conn
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			executors = append(executors, c)
		}
	}()
	closeDriver = func() {
		_ = ln.Close()
		<-ended
		for _, c := range executors {
			_ = c.Close()
		}
	}
	return api.Application{
		ID: id, Name: id, DriverURL: "spark://CoarseGrainedScheduler@" + ln.Addr().String(), SparkVersion: "3.5.1",
		FailoverTimeoutMs: (2 * time.Minute).Milliseconds(),
		Properties: map[string]string{
			"spark.executor.instances": "1", "spark.executor.cores": "1", "spark.executor.memory": "512m",
		},
	}, closeDriver, nil
}

// pluginClient connects to the nodes in the driver's master URL, with the secret of its task.
func pluginClient(conf map[string]string) (*client.Client, error) {
	cfg := client.Config{Token: os.Getenv("HA_DISPATCHER_DRIVER_SECRET"), RetryFor: time.Minute}
	scheme := "http://"
	if ca := conf["spark.mesos.dispatcher.client.ca"]; ca != "" {
		pem, err := os.ReadFile(ca)
		if err != nil {
			return nil, err
		}
		cfg.TLS, scheme = trusting(pem), "https://"
	}
	for node := range strings.SplitSeq(strings.TrimPrefix(conf["--master"], "spark+mesos://"), ",") {
		if !strings.Contains(node, "://") {
			node = scheme + node
		}
		cfg.Servers = append(cfg.Servers, node)
	}
	return client.New(cfg)
}

func trusting(pem []byte) *tls.Config {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(pem)
	return &tls.Config{RootCAs: pool}
}

// pythonWith returns the Python of a fixture's virtual environment, which is cached under the name and version of
// its main package. Each element of installs has the arguments of one 'pip install'.
func pythonWith(ctx context.Context, name, mainPackage string, installs ...[]string) (string, error) {
	version, err := os.ReadFile("../../../.python-version")
	if err != nil {
		return "", err
	}
	base := "python" + strings.TrimSpace(string(version))
	dir, err := fixture.CacheDir(strings.ReplaceAll(mainPackage, "==", "-") + "-" + base)
	if err != nil {
		return "", err
	}
	unlock, err := fixture.Lock(ctx, filepath.Join(dir, "lock"))
	if err != nil {
		return "", err
	}
	defer unlock()
	python, done := filepath.Join(dir, "venv", "bin", "python"), filepath.Join(dir, "complete")
	if _, err := os.Stat(done); err == nil {
		return python, nil
	}
	steps := [][]string{
		{base, "-m", "venv", "--clear", filepath.Join(dir, "venv")},
		{python, "-m", "pip", "install", "-q", "--disable-pip-version-check", "uv==0.14.1"},
	}
	for _, args := range installs {
		steps = append(steps, append([]string{filepath.Join(dir, "venv", "bin", "uv"), "pip", "install", "-q", "--python", python}, args...))
	}
	for _, args := range steps {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
		out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput()
		cancel()
		if err != nil {
			return "", &fixture.UnavailableError{Name: name, Missing: fmt.Sprintf("%s: %v: %s", strings.Join(args, " "), err, out),
				Remedy: "install " + base + " with pip and venv, and have PyPI within reach"}
		}
	}
	return python, os.WriteFile(done, nil, 0o600)
}

// kerberos is a KDC on loopback with one user.
type kerberos struct {
	config, keytab, hadoop string // files, and the directory with Hadoop's configuration
	principal              string
}

// requireKerberos runs a KDC for the duration of a test. Its name in HA_DISPATCHER_REQUIRE is
// "krb5".
func requireKerberos(t *testing.T) *kerberos {
	t.Helper()
	return fixture.Require(t, func() (*kerberos, error) {
		for _, program := range []string{"krb5kdc", "kdb5_util", "kadmin.local"} {
			if _, err := exec.LookPath(program); err != nil {
				return nil, &fixture.UnavailableError{
					Name: "krb5", Missing: "no " + program, Remedy: "install it (Debian: apt-get install krb5-kdc krb5-admin-server)",
				}
			}
		}
		return startKerberos(t), nil
	})
}

func startKerberos(t *testing.T) *kerberos {
	t.Helper()
	dir, addr := t.TempDir(), netutil.ReserveAddr(t)
	in := func(name string) string { return filepath.Join(dir, name) }
	k := &kerberos{config: in("krb5.conf"), keytab: in("ann.keytab"), hadoop: dir, principal: "ann@HA.TEST"}
	for name, text := range map[string]string{
		"krb5.conf": fmt.Sprintf("[libdefaults]\ndefault_realm = HA.TEST\ndns_lookup_kdc = false\nudp_preference_limit = 1\n[realms]\nHA.TEST = {\n kdc = %s\n}\n", addr),
		"kdc.conf": fmt.Sprintf("[kdcdefaults]\nkdc_listen = \"\"\nkdc_tcp_listen = %s\n[realms]\nHA.TEST = {\n database_name = %s\n key_stash_file = %s\n}\n",
			addr, in("principal"), in("stash")),
		"core-site.xml": "<configuration><property><name>hadoop.security.authentication</name><value>kerberos</value></property></configuration>",
	} {
		if err := os.WriteFile(in(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	command := func(ctx context.Context, args ...string) *exec.Cmd {
		cmd := fixture.Command(ctx, args[0], args[1:]...)
		cmd.Env = append(os.Environ(), "KRB5_CONFIG="+k.config, "KRB5_KDC_PROFILE="+in("kdc.conf"))
		return cmd
	}
	for _, args := range [][]string{
		{"kdb5_util", "create", "-s", "-P", "master"},
		{"kadmin.local", "-q", "addprinc -randkey " + k.principal},
		{"kadmin.local", "-q", "ktadd -k " + k.keytab + " " + k.principal},
	} {
		if out, err := command(t.Context(), args...).CombinedOutput(); err != nil {
			t.Fatalf("%q failed: %v\n%s", args, err, out)
		}
	}
	kdc := command(t.Context(), "krb5kdc", "-n")
	if err := kdc.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = kdc.Cancel(); _ = kdc.Wait() })
	return k
}

// hosted is an application hosted by a cluster, from the point of view of its
// driver, over HTTP.
type hosted struct {
	*cluster
	t      *testing.T
	client *client.Client // has access to this application only
	id     string
	// again repeats the registration.
	again func() (*api.AppRegistration, bool, error)
}

// host registers an application with a cluster.
func host(t *testing.T, c *cluster, a api.Application) *hosted {
	t.Helper()
	var servers []string
	for i := range c.nodes() {
		servers = append(servers, c.rest(i))
	}
	cl, err := client.New(client.Config{Servers: servers, RetryFor: waitTimeout, Token: annsToken})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	key := client.NewKey()
	h := &hosted{cluster: c, t: t, again: func() (*api.AppRegistration, bool, error) {
		return cl.RegisterApp(t.Context(), a, key, time.Minute)
	}}
	st, _, err := h.again()
	h.do(err)
	if st.ApplicationID == "" {
		t.Fatalf("mesos does not know the application: %+v", st)
	}
	h.id, h.client = st.ID, cl.ForApp(st)
	return h
}

func (h *hosted) do(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *hosted) scale(n int64) {
	h.t.Helper()
	h.do(h.client.SetAppTotals(h.t.Context(), h.id, api.AppTotals{Totals: []api.ProfileTotal{{Total: n}}}))
}

// running waits until exactly n executors are live and running, and returns their
// ids.
func (h *hosted) running(n int) (ids []string) {
	h.t.Helper()
	eventually(h.t, fmt.Sprint(n, " executors"), func() string {
		list, err := h.client.AppExecutors(h.t.Context(), h.id)
		if err != nil {
			return err.Error()
		}
		ids = ids[:0]
		live := 0
		for _, e := range list.Executors {
			if e.EndedAt == nil {
				live++
			}
			if e.State == "RUNNING" {
				ids = append(ids, e.ID)
			}
		}
		if live != n || len(ids) != n {
			return fmt.Sprintf("%d live, %d run", live, len(ids))
		}
		return ""
	})
	return ids
}

func (h *hosted) killLeader() (was int) {
	h.t.Helper()
	was = h.ready(h.t)
	h.do(h.Signal(was, syscall.SIGKILL, true))
	return was
}

// clientLog makes spark-submit log the actions of its REST client, without
// times.
const clientLog = `rootLogger.level = info
rootLogger.appenderRef.stdout.ref = console
appender.console.type = Console
appender.console.name = console
appender.console.target = SYSTEM_ERR
appender.console.layout.type = PatternLayout
appender.console.layout.pattern = %p %c{1}: %m%n%ex
`

// expect checks that output contains matches for these regular expressions, in
// this order.
func expect(t *testing.T, output string, lines ...string) {
	t.Helper()
	rest := output
	for _, line := range lines {
		at := regexp.MustCompile(`(?m)` + line).FindStringIndex(rest)
		if at == nil {
			t.Errorf("%q is missing or out of order in\n%s", line, output)
			return
		}
		rest = rest[at[1]:]
	}
}

// waitState waits until a driver is in one of the states.
func (c *cluster) waitState(t *testing.T, u *user, id string, states ...string) (d *api.Driver) {
	t.Helper()
	eventually(t, fmt.Sprint(id, " to be ", states), func() string {
		var err error
		if d, err = u.driver(t.Context(), c.up(), id); err != nil {
			return err.Error()
		}
		if slices.Contains(states, d.State) {
			return ""
		}
		return d.State + " " + d.Reason
	})
	return d
}
