// This program writes the folders of the shuffle service and of the library's programs into the directory that its argument names.
// Run it in a clone of the release.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

var ctx = context.Background()

func main() {
	folder := func(name string) string {
		dir := filepath.Join(os.Args[1], name)
		check(os.Mkdir(dir, 0o755))
		return dir
	}
	writeShuffle(folder("shuffle-registrations"))
	writeKinds(folder("replicate-kinds"))
	writeService(folder("replicate-service"))
	writeLogic(folder("replicate-logic")) // last, because it changes the kinds of the service
}

// open starts three nodes. Only n3 gets cfg.Hooks.
func open[S any](dir string, cfg raftstore.Config, kinds *raftstore.Kinds[S]) (nodes []*raftstore.Node[S]) {
	cfg.Transport = &raftstore.MemNetwork{}
	cfg.Peers = []raftstore.Peer{{ID: "n1", Addr: "n1"}, {ID: "n2", Addr: "n2"}, {ID: "n3", Addr: "n3"}}
	hooks := map[string]raftstore.Hooks{"n3": cfg.Hooks}
	for _, p := range cfg.Peers {
		cfg.NodeID, cfg.DataDir = p.ID, filepath.Join(dir, p.ID)
		cfg.Hooks = hooks[p.ID]
		nodes = append(nodes, must(raftstore.Replicate(ctx, cfg, kinds.Apply)))
	}
	return nodes
}

// save makes n take a snapshot, and writes archive.snap and archive.json.
func save[S any](dir string, n *raftstore.Node[S], describe func(*S) any) {
	record(filepath.Join(dir, "archive.json"), n, describe)
	var archive bytes.Buffer
	check(n.SaveSnapshot(ctx, &archive))
	check(os.WriteFile(filepath.Join(dir, "archive.snap"), archive.Bytes(), 0o644))
}

// stop waits until all nodes have the same state, writes state.json, and closes them.
func stop[S any](dir string, nodes []*raftstore.Node[S], describe func(*S) any) {
	for _, n := range nodes {
		record(filepath.Join(dir, "state.json"), n, describe)
	}
	for _, n := range nodes {
		check(n.Close(ctx))
	}
}

func record[S any](file string, n *raftstore.Node[S], describe func(*S) any) {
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
