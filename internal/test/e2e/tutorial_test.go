package e2e_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/procs"
)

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
	if r.dev == nil || r.dev.ProcessState == nil {
		t.Fatal("the tutorial does not start and stop dev")
	}
	if left, err := os.ReadDir(r.tmp); err != nil || len(left) > 0 {
		t.Errorf("dev has left %v behind (error: %v)", left, err)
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
	terminal logbuffer.Buffer // what dev has printed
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
	r.dev.SysProcAttr = procs.EndWithParent(&syscall.SysProcAttr{}, syscall.SIGTERM)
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
