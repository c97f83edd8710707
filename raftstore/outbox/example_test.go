package outbox_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
)

// A command adds a message, and the leader delivers it until that succeeds.
func Example() {
	type store struct{ Receipts outbox.Outbox[string] }
	var kinds raftstore.Kinds[store]
	receipts := outbox.Register(&kinds, "receipts", func(s *store) *outbox.Outbox[string] { return &s.Receipts })
	order := raftstore.Register(&kinds, "order", func(s *store, invoice string) (struct{}, error) {
		s.Receipts.Add("alice", invoice) // messages with the same key are delivered in order
		return struct{}{}, nil
	})

	ctx := context.Background()
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	node, err := raftstore.Replicate(ctx, raftstore.Config{
		NodeID: "n1", DataDir: dir, Peers: []raftstore.Peer{{ID: "n1", Addr: "n1"}},
		Transport: &raftstore.MemNetwork{}, Logger: slog.New(slog.DiscardHandler),
	}, kinds.Apply)
	if err != nil {
		panic(err)
	}
	defer node.Close(ctx)

	worker := receipts.Worker(func(_ context.Context, m outbox.Message[string]) error {
		if m.Attempt == 1 {
			return errors.New("the mail server is down")
		}
		fmt.Println("sent", m.Body, "to", m.Key, "in attempt", m.Attempt)
		return nil
	}, outbox.Options{})
	go worker(ctx, node) // operator.Main does this on every node

	if _, err := order.Do(ctx, node, "invoice 17"); err != nil {
		panic(err)
	}
	if err := node.Wait(ctx, func(s *store) bool { return s.Receipts.Len() == 0 }); err != nil {
		panic(err)
	}
	// Output: sent invoice 17 to alice in attempt 2
}
