package raftstore_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

type counters struct{ Sums map[string]int }

type add struct {
	Name string
	N    int
}

func (c *counters) add(a add) (int, error) {
	if c.Sums == nil {
		c.Sums = make(map[string]int)
	}
	c.Sums[a.Name] += a.N
	return c.Sums[a.Name], nil
}

// WatchTopics lets watchers select commands. The result type can have this method too.
func (a add) WatchTopics() []string { return []string{a.Name} }

func follow(ctx context.Context, node *raftstore.Replicated[counters, add, int], name string, show func(int)) error {
	var sum int
	index, err := node.ReadWithIndex(ctx, func(c *counters) { sum = c.Sums[name] })
	if err != nil {
		return err
	}
	show(sum)
	for change, err := range node.Watch(ctx, index, name) {
		if err != nil {
			return err // after ErrTooFarBehind, call follow again
		}
		for _, c := range change.Commands {
			if c.Err == nil {
				show(c.Result)
			}
		}
	}
	return nil
}

// A watcher reads one counter, and then sees each change to it.
func ExampleReplicated_Watch() {
	dir, err := os.MkdirTemp("", "counters")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)

	ctx := context.Background()
	node, err := raftstore.Replicate(ctx, raftstore.Config{
		NodeID: "a", DataDir: dir, Peers: []raftstore.Peer{{ID: "a", Addr: "a"}}, BackgroundSnapshots: true,
		Transport: &raftstore.MemNetwork{}, // omit it to use TCP
		Logger:    slog.New(slog.DiscardHandler),
	}, (*counters).add)
	if err != nil {
		panic(err)
	}
	defer node.Close(ctx)

	watching, stop := context.WithCancel(ctx)
	visits, ended := make(chan int), make(chan error, 1)
	go func() {
		defer close(visits)
		ended <- follow(watching, node, "visits", func(sum int) { visits <- sum })
	}()
	fmt.Println("at first:", <-visits)

	for _, a := range []add{{"visits", 3}, {"sales", 1}, {"visits", 4}} {
		if _, err := node.Do(ctx, a); err != nil {
			panic(err)
		}
	}
	fmt.Println("then:", <-visits, <-visits)
	stop()
	fmt.Println(<-ended)
	// Output:
	// at first: 0
	// then: 3 7
	// context canceled
}
