package bench_test

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"os/exec"
	"path"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// root is the process from which all of the benchmarks' processes descend.
var root = os.Getpid()

// usage is the time of all processors since the machine started, in clock ticks.
type usage struct {
	total int
	busy  int // including the time that a hypervisor gave to other machines
	own   int // of a tree of processes, including those that have ended
}

// readUsage reads the usage from /proc, with root at the top of the tree.
func readUsage(proc fs.FS, root int) (u usage, err error) {
	text, err := fs.ReadFile(proc, "stat")
	if err != nil {
		return u, err
	}
	var user, nice, system, idle, iowait, irq, softirq, steal int
	if _, err := fmt.Sscanf(string(text), "cpu %d %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq, &steal); err != nil {
		return u, fmt.Errorf("/proc/stat: %w", err)
	}
	u.busy = user + nice + system + irq + softirq + steal
	u.total = u.busy + idle + iowait

	all, err := fs.Glob(proc, "[0-9]*/stat")
	children, ticks := map[string][]string{}, map[string]int{}
	for _, name := range all {
		stat, _ := fs.ReadFile(proc, name)                                                  // the process may be gone
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:])) // after the program's name
		if len(fields) < 15 {
			continue
		}
		pid, parent := path.Dir(name), fields[1]
		children[parent] = append(children[parent], pid)
		for _, f := range fields[11:15] { // user and system time: its own, and that of the children it has reaped
			n, _ := strconv.Atoi(f)
			ticks[pid] += n
		}
	}
	for tree := []string{strconv.Itoa(root)}; len(tree) > 0; tree = append(tree[1:], children[tree[0]]...) {
		u.own += ticks[tree[0]]
	}
	return u, err
}

// othersSince returns the share of the processors, in percent, that other work has taken.
func (u usage) othersSince(before usage) float64 {
	return 100 * float64(max(0, u.busy-before.busy-(u.own-before.own))) / float64(max(1, u.total-before.total))
}

func TestOtherWorkIsWhatTheBenchmarksProcessesDidNotUse(t *testing.T) {
	type process struct{ pid, parent, own, reaped int }
	read := func(cpu string, processes ...process) usage {
		proc := fstest.MapFS{"stat": {Data: []byte("cpu  " + cpu + " 0 0\ncpu0 1 2 3\n")}, "99/stat": {}}
		for _, p := range processes {
			proc[fmt.Sprint(p.pid, "/stat")] = &fstest.MapFile{Data: fmt.Appendf(nil, "%d (a) b) S %d 0 0 0 0 0 7 7 7 7 %d 1 %d 1 20 0\n", p.pid, p.parent, p.own, p.reaped)}
		}
		u, err := readUsage(proc, 10)
		assert.NoError(t, err)
		return u
	}
	before := read("100 0 0 100 0 0 0 0", process{10, 1, 5, 0}, process{11, 10, 5, 0}, process{12, 11, 20, 0}, process{20, 1, 70, 0})
	// 12 has used 100 ticks and has ended, 11 has used 200, its new child 300, and the stranger 50. 30 were stolen.
	after := read("600 40 100 400 20 4 6 30", process{10, 1, 5, 122}, process{11, 10, 205, 0}, process{13, 11, 298, 0}, process{20, 1, 120, 0})
	if got := after.othersSince(before); math.Abs(got-8) > 1e-9 {
		t.Errorf("other work took %v %%, want 8", got)
	}
}

func TestOrphansStayInTheTreeOfProcesses(t *testing.T) {
	cmd := exec.Command("sh", "-c", "cat <&3 >/dev/null 2>&1 & echo $!")
	in, out, err := os.Pipe()
	assert.NoError(t, err)
	defer in.Close()
	defer out.Close() // ends the orphan
	cmd.ExtraFiles = []*os.File{in}
	pid, err := cmd.Output()
	assert.NoError(t, err)
	if parent := field("/proc/"+strings.TrimSpace(string(pid))+"/status", "PPid"); runtime.GOOS == "linux" && parent != strconv.Itoa(root) {
		t.Errorf("the orphan's parent is %q, want %d", parent, root)
	}
}
