// This program writes the folders of the shuffle service and of the library's programs into the directory that its argument names.
// Copy it to shuffle/writers in a clone of the release, where it may import the registry, and run it there.
// It starts itself with other arguments.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

var ctx = context.Background()

// writers has the function that writes each folder.
var writers = map[string]func(dir string){
	"shuffle-registrations": writeShuffle,
	"replicate-timers":      writeTimers,
	"replicate-tasks":       writeTasks,
	"replicate-kinds":       func(dir string) { writeKinds(dir, tillConfig) },
	"replicate-builds":      writeBuilds,
	"replicate-rescued":     writeRescued,
	"replicate-purged":      writePurged,
	"replicate-service":     writeService,
	"replicate-logic":       writeLogic,
}

func main() {
	switch os.Args[1] {
	case "worker":
		work()
	case "panic":
		sellUntilPanic(os.Args[2])
	case "folder":
		writers[os.Args[2]](os.Args[3])
	default:
		for name := range writers { // each in a process of its own, because some change the kinds of another
			dir := filepath.Join(os.Args[1], name)
			check(os.Mkdir(dir, 0o755))
			if out, err := runSelf("folder", name, dir); err != nil {
				log.Fatalf("%s: %v\n%s", name, err, out)
			}
		}
	}
}

func runSelf(args ...string) ([]byte, error) {
	return exec.Command(must(os.Executable()), args...).CombinedOutput()
}

// configs returns the configurations of three nodes. Only n3 gets cfg.Hooks.
func configs(dir string, cfg raftstore.Config) (all []raftstore.Config) {
	cfg.Transport = &raftstore.MemNetwork{}
	cfg.Peers = []raftstore.Peer{{ID: "n1", Addr: "n1"}, {ID: "n2", Addr: "n2"}, {ID: "n3", Addr: "n3"}}
	hooks := map[string]raftstore.Hooks{"n3": cfg.Hooks}
	for _, p := range cfg.Peers {
		cfg.NodeID, cfg.DataDir = p.ID, filepath.Join(dir, p.ID)
		cfg.Hooks = hooks[p.ID]
		all = append(all, cfg)
	}
	return all
}

// open starts a node for each configuration.
func open[S, C, R any](configs []raftstore.Config, apply func(*S, C) (R, error)) (nodes []*raftstore.Replicated[S, C, R]) {
	for _, cfg := range configs {
		nodes = append(nodes, must(raftstore.Replicate(ctx, cfg, apply)))
	}
	return nodes
}

// save makes n take a snapshot, and writes archive.snap and archive.json.
func save[S, C, R any](dir string, n *raftstore.Replicated[S, C, R], describe func(*S) any) {
	record(filepath.Join(dir, "archive.json"), n, describe)
	var archive bytes.Buffer
	check(n.SaveSnapshot(ctx, &archive))
	check(os.WriteFile(filepath.Join(dir, "archive.snap"), archive.Bytes(), 0o644))
}

// stop waits until all nodes have the same state, writes state.json, and crashes them. Close would take
// snapshots, so that no test replayed the logs.
func stop[S, C, R any](dir string, nodes []*raftstore.Replicated[S, C, R], describe func(*S) any) {
	for _, n := range nodes {
		record(filepath.Join(dir, "state.json"), n, describe)
	}
	for _, n := range nodes {
		n.Crash()
	}
}

func record[S, C, R any](file string, n *raftstore.Replicated[S, C, R], describe func(*S) any) {
	check(n.Read(ctx, func(s *S) { check(os.WriteFile(file, must(json.Marshal(describe(s))), 0o644)) }))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) { want(err, nil) }

func want(err, target error) {
	if !errors.Is(err, target) {
		log.Panicf("got %v, want %v", err, target)
	}
}
