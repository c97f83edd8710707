package raftstore_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// singleNode returns the configuration of a cluster of one node, in a temporary directory.
func singleNode() raftstore.Config {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	return raftstore.Config{
		NodeID: "n1", DataDir: dir, Peers: []raftstore.Peer{{ID: "n1", Addr: "n1"}},
		Version:   2,                       // timers and keys need at least 2
		Transport: &raftstore.MemNetwork{}, // omit it to use TCP
		Logger:    slog.New(slog.DiscardHandler),
	}
}

func ExampleReplicate() {
	type stock struct{ Items int }
	change := func(s *stock, n int) (int, error) { // runs on every node, in the same order
		if s.Items+n < 0 {
			return 0, errors.New("out of stock")
		}
		s.Items += n
		return s.Items, nil
	}

	ctx, cfg := context.Background(), singleNode()
	defer os.RemoveAll(cfg.DataDir)
	node, err := raftstore.Replicate(ctx, cfg, change)
	if err != nil {
		panic(err)
	}
	defer node.Close(ctx)

	fmt.Println(node.Do(ctx, 5))
	fmt.Println(node.Do(ctx, -7))
	if err := node.Read(ctx, func(s *stock) { fmt.Println(s.Items, "in stock") }); err != nil {
		panic(err)
	}
	// Output:
	// 5 <nil>
	// 0 out of stock
	// 5 in stock
}

func ExampleKinds() {
	type library struct{ Titles []string }
	type book struct{ Title string }

	var kinds raftstore.Kinds[library]
	add := raftstore.Register(&kinds, "add", func(l *library, b book) (shelf int, err error) {
		l.Titles = append(l.Titles, b.Title)
		return len(l.Titles), nil
	})
	sellAll := raftstore.Register(&kinds, "sell-all", func(l *library, _ struct{}) (sold []string, err error) {
		sold, l.Titles = l.Titles, nil
		return sold, nil
	})

	ctx, cfg := context.Background(), singleNode()
	defer os.RemoveAll(cfg.DataDir)
	node, err := raftstore.Replicate(ctx, cfg, kinds.Apply)
	if err != nil {
		panic(err)
	}
	defer node.Close(ctx)

	fmt.Println(add.Do(ctx, node, book{"Emma"}))
	fmt.Println(add.Do(ctx, node, book{"Ulysses"}))
	fmt.Println(sellAll.Do(ctx, node, struct{}{}))
	// Output:
	// 1 <nil>
	// 2 <nil>
	// [Emma Ulysses] <nil>
}

func ExampleTimers() {
	type lock struct {
		Holder string
		Timers raftstore.Timers[raftstore.Command]
	}
	type lease struct {
		raftstore.Timed // adds Now, the log time
		Holder          string
	}

	var kinds raftstore.Kinds[lock]
	expire := raftstore.Register(&kinds, "expire", func(l *lock, _ struct{}) (bool, error) {
		l.Holder = ""
		return true, nil
	})
	acquire := raftstore.Register(&kinds, "acquire", func(l *lock, c lease) (bool, error) {
		if l.Holder != "" {
			return false, nil
		}
		l.Holder = c.Holder
		l.Timers.Set("lease", c.Now.Add(50*time.Millisecond), expire.Command(struct{}{}))
		return true, nil
	})

	ctx, cfg := context.Background(), singleNode()
	defer os.RemoveAll(cfg.DataDir)
	node, err := raftstore.Replicate(ctx, cfg, kinds.Apply)
	if err != nil {
		panic(err)
	}
	defer node.Close(ctx)

	fmt.Println(acquire.Do(ctx, node, lease{Holder: "first"}))
	if err := node.Wait(ctx, func(l *lock) bool { return l.Holder == "" }); err != nil { // until the timer has fired
		panic(err)
	}
	fmt.Println(acquire.Do(ctx, node, lease{Holder: "second"}))
	// Output:
	// true <nil>
	// true <nil>
}

func ExampleReplicated_DoWithKey() {
	deposit := func(balance *int, cents int) (int, error) {
		*balance += cents
		return *balance, nil
	}

	ctx, cfg := context.Background(), singleNode()
	defer os.RemoveAll(cfg.DataDir)
	node, err := raftstore.Replicate(ctx, cfg, deposit)
	if err != nil {
		panic(err)
	}
	defer node.Close(ctx)

	fmt.Println(node.DoWithKey(ctx, "payment-1", 700))
	fmt.Println(node.DoWithKey(ctx, "payment-1", 700)) // the client has missed the answer, and asks again
	_, err = node.DoWithKey(ctx, "payment-1", 900)
	fmt.Println(errors.Is(err, raftstore.ErrInvalidKey))
	// Output:
	// 700 <nil>
	// 700 <nil>
	// true
}

// The second release of a program counts cents instead of euros, in its state, its commands and its results.
func ExampleConvert() {
	type euros struct{ Euros int }
	type cents struct{ Cents int }

	ctx, cfg := context.Background(), singleNode()
	defer os.RemoveAll(cfg.DataDir)
	old, err := raftstore.Replicate(ctx, cfg, func(balance *euros, deposit euros) (euros, error) {
		balance.Euros += deposit.Euros
		return *balance, nil
	})
	if err != nil {
		panic(err)
	}
	fmt.Println(old.DoWithKey(ctx, "payment-1", euros{7}))
	if err := errors.Join(old.SaveSnapshot(ctx, io.Discard), old.Close(ctx)); err != nil {
		panic(err)
	}

	cfg.Version++
	cfg.Conversions = []raftstore.Conversion{raftstore.Convert(func(e euros) cents { return cents{100 * e.Euros} })}
	node, err := raftstore.Replicate(ctx, cfg, func(balance *cents, deposit cents) (cents, error) {
		balance.Cents += deposit.Cents
		return *balance, nil
	})
	if err != nil {
		panic(err)
	}
	defer node.Close(ctx)

	fmt.Println(node.DoWithKey(ctx, "payment-1", cents{700})) // a repetition
	fmt.Println(node.DoWithKey(ctx, "payment-2", cents{50}))
	// Output:
	// {7} <nil>
	// {700} <nil>
	// {750} <nil>
}
