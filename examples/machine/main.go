// Command machine replicates named counters over three nodes. Start it three times, with -id n1,
// n2 and n3, and type "visits 3" in any of them to add 3 to a counter.
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

type counters struct{ Sums map[string]int }

type add struct {
	Name string
	N    int
}

// add runs on every node, in the same order.
func (c *counters) add(a add) (int, error) {
	if c.Sums[a.Name]+a.N < 0 {
		return 0, errors.New("a counter must not become negative")
	}
	if c.Sums == nil {
		c.Sums = make(map[string]int)
	}
	c.Sums[a.Name] += a.N
	return c.Sums[a.Name], nil
}

func main() {
	id := flag.String("id", "n1", "this node, and the directory of its log")
	peers := flag.String("peers", "n1=127.0.0.1:7301,n2=127.0.0.1:7302,n3=127.0.0.1:7303", "all nodes")
	flag.Parse()
	cfg := raftstore.Config{NodeID: *id, DataDir: *id, BackgroundSnapshots: true}
	for peer := range strings.SplitSeq(*peers, ",") {
		id, addr, _ := strings.Cut(peer, "=")
		cfg.Peers = append(cfg.Peers, raftstore.Peer{ID: id, Addr: addr})
	}
	ctx := context.Background()
	node, err := raftstore.Replicate(ctx, cfg, (*counters).add)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close(ctx) // hands leadership over
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		var a add
		if _, err := fmt.Sscan(in.Text(), &a.Name, &a.N); err != nil {
			fmt.Println("type a name and a number:", err)
			continue
		}
		fmt.Println(node.Do(ctx, a)) // applied once, even if nodes die
	}
}
