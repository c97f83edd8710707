package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestMain(m *testing.M) {
	if os.Getenv("MACHINE_NODE") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

func TestTheManualShowsThisProgram(t *testing.T) {
	program, err := os.ReadFile("main.go")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../docs/library/embedding.md")
	if err != nil {
		t.Fatal(err)
	}
	_, shown, _ := strings.Cut(string(page), "(../../examples/machine/main.go)")
	_, shown, _ = strings.Cut(shown, "```go\n")
	shown, _, _ = strings.Cut(shown, "```")
	if shown == "" || !strings.Contains(string(program), shown) {
		t.Errorf("docs/library/embedding.md shows %q, want an excerpt of main.go", shown)
	}
}

type node struct {
	*exec.Cmd
	in       io.WriteCloser
	out, log testutil.LogBuffer
}

// starter returns a function that starts a node of one cluster with a program.
func starter(t *testing.T) func(program, id string) *node {
	dir := t.TempDir()
	peers := fmt.Sprintf("n1=%s,n2=%s,n3=%s", netutil.ReserveAddr(t), netutil.ReserveAddr(t), netutil.ReserveAddr(t))
	return func(program, id string) *node {
		n := &node{Cmd: exec.Command(program, "-id", id, "-peers", peers)}
		n.Dir, n.Env = dir, append(os.Environ(), "MACHINE_NODE=1")
		n.Stdout, n.Stderr = &n.out, &n.log
		var err error
		if n.in, err = n.StdinPipe(); err == nil {
			err = n.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Process.Kill(); n.Wait() })
		return n
	}
}

func (n *node) ask(t *testing.T, command, want string) {
	t.Helper()
	fmt.Fprintln(n.in, command)
	testutil.WaitUntil(t, command+" to give "+want, func() bool { return strings.HasSuffix(n.out.String(), want+"\n") })
}

// Each node in turn is stopped and upgraded, and then each goes back. All give the same answers throughout.
func TestRealReleaseWorksInTheSameCluster(t *testing.T) {
	old := fixture.Require(t, func() (string, error) { return released.Build(t.TempDir(), released.Last.Commit, "./examples/machine") })
	start := starter(t)
	nodes, sum := []*node{start(old, "n1"), start(old, "n2"), start(old, "n3")}, 0
	for _, program := range []string{old, os.Args[0], old} {
		for i := range nodes {
			for _, n := range nodes {
				sum++
				n.ask(t, "visits 1", fmt.Sprint(sum, " <nil>"))
				n.ask(t, "visits -99", "0 a counter must not become negative")
			}
			nodes[i].in.Close() // killing the last node with the leader's state would make the others wait for it
			nodes[i].Wait()
			nodes[i] = start(program, fmt.Sprint("n", i+1))
		}
	}
}

// internal/test/compatible puts a program of its own in os.Args[0].
func TestTheClusterSurvivesTheLossOfItsLeader(t *testing.T) {
	launch := starter(t)
	start := func(id string) *node { return launch(os.Args[0], id) }
	nodes := map[string]*node{"n1": start("n1"), "n2": start("n2"), "n3": start("n3")}
	nodes["n2"].ask(t, "visits 3", "3 <nil>")
	nodes["n3"].ask(t, "visits -4", "0 a counter must not become negative")

	leader := ""
	testutil.WaitUntil(t, "a leader", func() bool {
		for id, n := range nodes {
			if n.log.Contains("raftstore: leading") {
				leader = id
			}
		}
		return leader != ""
	})
	nodes[leader].Process.Kill()
	nodes[leader].Wait()
	sum := 3
	for id, n := range nodes {
		if id != leader {
			sum++
			n.ask(t, "visits 1", fmt.Sprint(sum, " <nil>"))
		}
	}
	nodes[leader] = start(leader)
	nodes[leader].ask(t, "visits 0", "5 <nil>")

	for id, n := range nodes { // the end of the input is a normal stop
		n.in.Close()
		if err := n.Wait(); err != nil {
			t.Errorf("node %s ended with %v, want a normal exit at the end of its input", id, err)
		}
		lines := strings.Count(n.log.String(), "\n")
		if n.log.Contains("ERROR") {
			t.Errorf("the log of %v: got an ERROR, want none:\n%v", id, n.log.String())
		}
		if lines > 15 {
			t.Errorf("the log of %v: got %v lines, want at most 15:\n%v", id, lines, n.log.String())
		}
	}
}
