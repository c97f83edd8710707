package e2e_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// The commands for dev in the README and in first-spark-job.md run as printed, except for the ports, and for the
// examples, which the fixture lacks.
func TestRealReadmeCommandsRunAsPrinted(t *testing.T) {
	spark := sparkfixture.Require4(t) // as pip installs it
	t.Setenv("PATH", filepath.Dir(binary(t))+":"+filepath.Dir(spark.SubmitPath())+":"+os.Getenv("PATH"))
	_, info, _ := startDev(t)
	here := strings.NewReplacer(
		"127.0.0.1:7077", address(info.Nodes[0].REST), "127.0.0.1:7087", address(info.Nodes[1].REST), "127.0.0.1:7097", address(info.Nodes[2].REST),
		"bin/ha-dispatcher ", "ha-dispatcher ",
		"org.apache.spark.examples.SparkPi $SPARK_HOME/examples/jars/spark-examples_*.jar", sparkfixture.MainClass+" "+spark.AppJar()+" 4 0.1",
	)
	var ran int
	for _, block := range slices.Concat(blocks(t, "../../../README.md"), blocks(t, "../../../docs/first-spark-job.md")) {
		var want string
		switch {
		case strings.HasPrefix(block, "bin/ha-dispatcher spark "):
			command, statement, _ := strings.Cut(block, "\n>>> ")
			block, want = command+" <<< '"+strings.TrimSpace(statement)+"'", "499500"
		case strings.HasPrefix(block, "cat > main.py"):
			want = "499500"
		case strings.HasPrefix(block, "bin/ha-dispatcher submit "), strings.HasPrefix(block, "spark-submit "):
			want = "driver-"
		default:
			continue
		}
		ran++
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		cmd := fixture.Command(ctx, "bash", "-euc", here.Replace(block))
		cmd.Dir = t.TempDir()
		cmd.Env = append(spark.Env(), "HA_DISPATCHER_SERVERS="+info.Nodes[0].REST, "PYSPARK_DRIVER_PYTHON_OPTS=-i") // as at a terminal
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("want these commands to succeed and print %q:\n%s\ngot error %v and output:\n%s", want, block, err, out)
		}
	}
	if ran != 4 {
		t.Errorf("the pages have %d of 4 blocks of commands for a cluster of dev", ran)
	}
}

// The tutorial's commands run as printed, except for ports and process IDs, and print what the page shows.
func TestTutorialRunsAsPrinted(t *testing.T) {
	t.Parallel()
	r := &tutorialReader{dir: t.TempDir(), tmp: shortDir(t), seen: make(map[tutorialStep]string)}
	for _, step := range tutorialSteps(t) {
		switch {
		case step.command == "make build":
			if err := os.Symlink(filepath.Dir(binary(t)), filepath.Join(r.dir, "bin")); err != nil {
				t.Fatal(err)
			}
		case step.command == "bin/ha-dispatcher dev":
			r.startDev(t, step)
		case step.command == "":
			r.awaitDev(t, step)
		case step.command == "^C":
			r.browse(t)
			r.interrupt(t, step)
		case strings.HasPrefix(step.command, "export "):
			r.exports += step.command + "\n"
		case strings.HasPrefix(step.command, "kill -9 "):
			step.command = "kill -9 " + r.leaderPID(t)
			r.run(t, step)
		case strings.HasPrefix(step.command, "kill -USR1 "):
			step.command = "kill -USR1 " + strconv.Itoa(r.dev.Process.Pid)
			r.run(t, step)
		default:
			r.run(t, step)
		}
	}
	if r.dev == nil {
		t.Fatal("the tutorial should start dev, but does not")
	} else if r.dev.ProcessState == nil {
		t.Fatal("the tutorial should stop dev, but does not")
	}
	if left, err := os.ReadDir(r.tmp); err != nil {
		t.Errorf("reading the temporary directory: got the error %v, want none", err)
	} else if len(left) > 0 {
		t.Errorf("what dev has left behind: got %v, want nothing", left)
	}
	if left, err := os.ReadDir(r.dir); err != nil || len(left) != 1 {
		t.Errorf("want only bin in the reader's directory, got %v (error: %v)", left, err)
	}
}

// A tutorialStep is a command and the output that the page shows for it. Without a command, it is output of dev.
type tutorialStep struct{ command, output string }

func tutorialSteps(t *testing.T) (steps []tutorialStep) {
	t.Helper()
	for _, block := range blocks(t, "../../../docs/tutorial.md") {
		for i, line := range strings.Split(strings.TrimSpace(block), "\n") {
			command, typed := strings.CutPrefix(line, "$ ")
			switch {
			case typed || line == "^C":
				steps = append(steps, tutorialStep{command: command})
			case i == 0:
				steps = append(steps, tutorialStep{output: line + "\n"})
			default:
				steps[len(steps)-1].output += line + "\n"
			}
		}
	}
	return steps
}

// tutorialVariables are the parts of the output that differ between runs. Each is replaced with its name on both sides.
var tutorialVariables = []struct {
	pattern *regexp.Regexp
	name    string
}{
	{regexp.MustCompile(`[ \t]+`), " "},
	{regexp.MustCompile(`(?m) $`), ""},
	{regexp.MustCompile(`\d{8}T?\d{6}Z?-\d{4}(-retry-\d+)?`), "<id>"},
	{regexp.MustCompile(`127\.0\.0\.1:\d+`), "<address>"},
	{regexp.MustCompile(`(pid|-USR1) \d+`), "$1 <pid>"},
	{regexp.MustCompile(`\bn[123]\b`), "<node>"},
	{regexp.MustCompile(`\+0[12]:00`), "<zone>"},
	{regexp.MustCompile(`\d{4}-\d\d-\d\d`), "<date>"},
	// The number of attempts depends on the machine's speed. TestDriversOutliveTheirLeader checks it in virtual time.
	{regexp.MustCompile(`\d\d-\d\d \d\d:\d\d \d+`), "<submitted> <attempts>"},
	{regexp.MustCompile(`(?m)^\d+ driver-`), "<attempt> driver-"},
	{regexp.MustCompile(` \d\d:\d\d:\d\d`), " <time>"},
}

// mismatch returns "" if got has the step's lines in order, with anything in place of "…". Other lines may come
// between them, because a busy machine adds notes about retries.
func (s tutorialStep) mismatch(got string) string {
	want, rest := s.output, got
	for _, v := range tutorialVariables {
		want, rest = v.pattern.ReplaceAllString(want, v.name), v.pattern.ReplaceAllString(rest, v.name)
	}
	for line := range strings.Lines(want) {
		if line == "…\n" {
			continue
		}
		at := regexp.MustCompile("(?m)^" + strings.ReplaceAll(regexp.QuoteMeta(line), "…", ".*")).FindStringIndex(rest)
		if at == nil {
			return fmt.Sprintf("the line %q is missing from:\n%s", line, got)
		}
		rest = rest[at[1]:]
	}
	return ""
}

// A tutorialReader follows the tutorial in two terminals.
type tutorialReader struct {
	dir, tmp string
	dev      *exec.Cmd
	terminal testutil.LogBuffer // what dev has printed
	nodes    map[string]tutorialNode
	servers  []string
	exports  string                  // the export commands so far
	seen     map[tutorialStep]string // the real output of each list command
}

type tutorialNode struct{ pages, pid string }

// startDev differs from the function of that name in that it leaves dev its own resources and data directory.
func (r *tutorialReader) startDev(t *testing.T, step tutorialStep) {
	t.Helper()
	r.dev = exec.Command(binary(t), "dev", "--port", "0", "--webui-port", "0")
	r.dev.Env = append(os.Environ(), "TMPDIR="+r.tmp)
	r.dev.SysProcAttr = testutil.EndWithParent(&syscall.SysProcAttr{}, syscall.SIGTERM)
	r.dev.Stdout, r.dev.Stderr = &r.terminal, &r.terminal
	if err := r.dev.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		r.dev.Process.Kill()
		r.dev.Wait()
	})
	r.awaitDev(t, step)
	r.nodes = make(map[string]tutorialNode)
	for _, m := range regexp.MustCompile(`node (\w+) +rest (\S+) +pages (\S+) +pid (\d+)`).FindAllStringSubmatch(r.terminal.String(), -1) {
		r.nodes[m[1]] = tutorialNode{pages: m[3], pid: m[4]}
		r.servers = append(r.servers, m[2])
	}
	if len(r.servers) != 3 {
		t.Fatalf("want 3 nodes in:\n%s", r.terminal.String())
	}
}

func (r *tutorialReader) awaitDev(t *testing.T, step tutorialStep) {
	t.Helper()
	eventually(t, "the output of dev", func() string { return step.mismatch(r.terminal.String()) })
}

func (r *tutorialReader) interrupt(t *testing.T, step tutorialStep) {
	t.Helper()
	if err := r.dev.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	r.awaitDev(t, step)
	if err := r.dev.Wait(); err != nil {
		t.Errorf("dev has ended with %v:\n%s", err, r.terminal.String())
	}
}

func (r *tutorialReader) shell(t *testing.T, command string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	cmd := fixture.Command(ctx, "bash", "-euc", r.exports+command)
	cmd.Dir = r.dir
	cmd.Env = append(os.Environ(), "HA_DISPATCHER_SERVERS="+strings.Join(r.servers, ","))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

var tutorialReads = regexp.MustCompile(`^ha-dispatcher (status|list|logs|cluster health|schedule next)\b`)

// run runs a command that changes something once. It repeats one that only reads until its output is as printed.
func (r *tutorialReader) run(t *testing.T, step tutorialStep) {
	t.Helper()
	var out string
	eventually(t, step.command, func() string {
		var err error
		out, err = r.shell(t, step.command)
		problem := step.mismatch(out)
		if err != nil && !strings.Contains(step.output, "problem: ") { // cluster health fails if it reports one
			problem = fmt.Sprintf("%v:\n%s", err, out)
		}
		if problem != "" && !tutorialReads.MatchString(step.command) {
			t.Fatalf("want %q to succeed and print what the page shows, got: %s", step.command, problem)
		}
		return problem
	})
	// The page shows the same list before and after the failover, so the number of attempts must not change.
	if strings.HasPrefix(step.command, "ha-dispatcher list ") {
		_, rows, _ := strings.Cut(out, "NAME\n")
		if before, found := r.seen[step]; found && rows != before {
			t.Errorf("%s printed\n%sand later\n%s", step.command, before, rows)
		}
		r.seen[step] = rows
	}
}

func (r *tutorialReader) leaderPID(t *testing.T) (pid string) {
	t.Helper()
	eventually(t, "a leader", func() string {
		out, err := r.shell(t, "ha-dispatcher cluster health")
		m := regexp.MustCompile(`(?m)^leader (n\d),`).FindStringSubmatch(out)
		if m == nil {
			return fmt.Sprintf("%v:\n%s", err, out)
		}
		pid = r.nodes[m[1]].pid
		return ""
	})
	return pid
}

// browse checks that each node's home page shows the failed driver.
func (r *tutorialReader) browse(t *testing.T) {
	t.Helper()
	browser := &http.Client{Timeout: waitTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	for id, node := range r.nodes {
		eventually(t, "the failed driver on the home page of "+id, func() string {
			resp, err := browser.Get(node.pages)
			if err != nil {
				return err.Error()
			}
			defer resp.Body.Close()
			page, err := io.ReadAll(resp.Body)
			if err != nil || !strings.Contains(string(page), "sales.csv: No such file") {
				return fmt.Sprintf("%s (error: %v):\n%s", resp.Status, err, page)
			}
			return ""
		})
	}
}

// packageTools finds what TestRealPackageInstallsAndRunsUnderSystemd needs: a Debian, and the right to boot a copy of it.
func packageTools() (struct{}, error) {
	for _, program := range []string{"dpkg", "rpm", "systemd-nspawn", "curl", "unshare"} {
		if _, err := exec.LookPath(program); err != nil {
			return struct{}{}, &fixture.UnavailableError{Name: "package", Missing: err.Error(), Remedy: "run it on Debian, with rpm, systemd-container and curl"}
		}
	}
	if out, err := exec.Command("unshare", "--mount", "--net", "true").CombinedOutput(); err != nil {
		return struct{}{}, &fixture.UnavailableError{Name: "package", Missing: string(out), Remedy: "run it as root"}
	}
	return struct{}{}, nil
}

// release runs `make release` for this machine, and returns the directory with the files.
func release(t *testing.T, version string) string {
	t.Helper()
	dir := t.TempDir()
	run := exec.Command("make", "-C", "../../..", "release", "DIST="+dir, "VERSION="+version, "ARCHS="+runtime.GOARCH, "RELEASE_GO=auto")
	run.Env = append(os.Environ(), "GOFLAGS=", "MAKEFLAGS=", "GOTESTFLAGS=") // not those of the tests, such as -race
	if out, err := run.CombinedOutput(); err != nil {
		t.Fatalf("make release: %v\n%s", err, out)
	}
	return dir
}

// bootWithReleaseIn boots a copy of this machine, which vanishes afterwards, and runs
// testdata/package.sh as its only service.
func bootWithReleaseIn(t *testing.T, dir string) {
	t.Helper()
	script, err := filepath.Abs("testdata/package.sh")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	// systemd-nspawn does not take / itself.
	boot := fixture.Command(ctx, "unshare", "--mount", "sh", "-c", `mount --bind / "$1" && exec systemd-nspawn --quiet \
		--directory="$1" --volatile=overlay --bind-ro="$2":/release --bind-ro="$3":/package.sh --private-network \
		--register=no --keep-unit --link-journal=no --console=read-only --boot systemd.show_status=no systemd.run=/package.sh`,
		"sh", t.TempDir(), dir, script)
	if out, err := boot.CombinedOutput(); err != nil || !strings.Contains(string(out), "all is well") {
		t.Errorf("want package.sh to succeed and print 'all is well', got error %v and output:\n%s", err, out)
	}
}

// Somebody installs the package, starts the node with the configuration in it, upgrades and
// removes it.
func TestRealPackageInstallsAndRunsUnderSystemd(t *testing.T) {
	t.Parallel()
	fixture.Require(t, packageTools)
	dir := release(t, "1.2.3")
	deb := filepath.Join(dir, "ha-dispatcher_1.2.3_"+runtime.GOARCH+".deb")
	list, err := exec.Command("dpkg-deb", "--contents", deb).CombinedOutput()
	if err != nil {
		t.Fatalf("list the contents of %s: %v\n%s", deb, err, list)
	}
	for _, file := range []string{
		"-rwxr-xr-x root/root ./usr/bin/ha-dispatcher", "-rw-r--r-- root/root ./usr/lib/systemd/system/ha-dispatcher.service",
		"drwxr-s--- root/ha-dispatcher ./etc/ha-dispatcher/", "-rw-r----- root/ha-dispatcher ./etc/ha-dispatcher/ha-dispatcher.conf",
		"drwx------ ha-dispatcher/ha-dispatcher ./var/lib/ha-dispatcher/", "-rw-r--r-- root/root ./usr/share/man/man1/ha-dispatcher-serve.1.gz",
		"-rw-r--r-- root/root ./usr/share/bash-completion/completions/ha-dispatcher",
		"-rw-r--r-- root/root ./usr/share/ha-dispatcher/ha-dispatcher-spark.jar",
	} {
		found := false
		for line := range strings.Lines(string(list)) {
			f := strings.Fields(line)
			found = found || f[0]+" "+f[1]+" "+f[len(f)-1] == file
		}
		if !found {
			t.Errorf("the package lacks %s:\n%s", file, list)
		}
	}
	bootWithReleaseIn(t, dir)

	// Anybody can check that the files come from these sources.
	first, err := os.ReadFile(filepath.Join(dir, "SHA256SUMS"))
	if err != nil {
		t.Fatal(err)
	}
	if again, _ := os.ReadFile(filepath.Join(release(t, "1.2.3"), "SHA256SUMS")); !bytes.Equal(first, again) {
		t.Errorf("the same sources give other files:\n%s\n%s", first, again)
	}
}
