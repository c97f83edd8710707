// This program writes the folder replicate-service into the directory that its argument names. Run it in a clone of the release.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

type depot struct {
	Orders  ordered.Map[orderKey, string] // the item of each
	Stock   ordered.Map[string, int]
	Last    int64
	Parcels outbox.Outbox[parcel]
	Shipped []shipment
}

type orderKey struct {
	Customer string
	Placed   time.Time
	Number   int64
}

type order struct {
	raftstore.Dated
	Customer, Item string
}

type parcel struct {
	Number int64
	Item   string
}

type shipment struct {
	ID, Customer, Tracking string
	Parcel                 parcel
}

var (
	kinds   raftstore.Kinds[depot]
	place   = raftstore.Register(&kinds, "place", (*depot).place)
	parcels = outbox.RegisterWithResult(&kinds, "parcels", func(s *depot) *outbox.Outbox[parcel] { return &s.Parcels }, (*depot).ship)
)

func (s *depot) place(o order) (int64, error) {
	s.Last++
	s.Orders.Set(orderKey{o.Customer, o.WallTime, s.Last}, o.Item)
	stock, _ := s.Stock.Get(o.Item)
	s.Stock.Set(o.Item, stock-1)
	s.Parcels.Add(o.Customer, parcel{s.Last, o.Item})
	return s.Last, nil
}

func (s *depot) ship(d outbox.Delivered[parcel, string]) int {
	s.Shipped = append(s.Shipped, shipment{d.ID, d.Key, d.Result, d.Body})
	return len(s.Shipped)
}

// record is what archive.json and state.json have.
type record struct {
	State   json.RawMessage
	Pending []outbox.Message[parcel]
	Keys    map[string]string // with their marks, by their purpose
}

const maxKeys = 4

var (
	ctx  = context.Background()
	keys = map[string]string{}
)

func main() {
	dir := filepath.Join(os.Args[1], "replicate-service")
	check(os.Mkdir(dir, 0o755))
	cfg := raftstore.Config{MachineName: "depot", Version: 2, MaxKeys: maxKeys, Transport: &raftstore.MemNetwork{}}
	cfg.Peers = []raftstore.Peer{{ID: "n1", Addr: "n1"}, {ID: "n2", Addr: "n2"}, {ID: "n3", Addr: "n3"}}
	var nodes []*raftstore.Node[depot]
	for _, p := range cfg.Peers {
		cfg.NodeID, cfg.DataDir = p.ID, filepath.Join(dir, p.ID)
		n := must(raftstore.Replicate(ctx, cfg, kinds.Apply))
		nodes = append(nodes, n)
		go parcels.Run(ctx, n, deliver, outbox.Options{})
	}
	const route remote.Kind[order, int64] = "orders"
	server := httptest.NewServer(must(httpapi.NewHandler(nodes[0], httpapi.Options{Caller: httpapi.Anyone}, httpapi.Kind(route, place))))
	defer server.Close()
	client := must(remote.NewClient(remote.Config{Servers: []string{server.URL}}))
	newKey := func(purpose string) { keys[purpose] = must(route.NewKey(ctx, client)) }
	use := func(purpose string) error {
		_, err := route.DoWithKey(ctx, client, keys[purpose], order{Customer: "Zoë", Item: purpose})
		return err
	}
	// refused leaves an attempt in the log, which a replay must refuse too.
	refused := func(purpose string) {
		if err := use(purpose); !errors.Is(err, remote.ErrKeyForgotten) {
			log.Panicf("the key %q: %v", purpose, err)
		}
	}
	// trade leaves two pending messages for one key, one for another, and two delivered ones.
	trade := func(name string) {
		for _, customer := range []string{"away-b", "ann", "away-a", "away-b"} {
			must(place.Do(ctx, nodes[2], order{Customer: customer, Item: name}))
		}
		newKey(name)
		check(use(name))
		refused("forgotten")
		check(nodes[0].Wait(ctx, func(s *depot) bool {
			for m := range s.Parcels.All() {
				if !strings.HasPrefix(m.Key, "away") {
					return false
				}
			}
			return true
		}))
	}
	fill := func(name string) {
		for i := range maxKeys {
			must(place.DoWithKey(ctx, nodes[0], fmt.Sprint(name, i), order{Customer: "bob", Item: "filler"}))
		}
	}

	// A restore starts another era.
	fill("before the restore ")
	newKey("earlier era")
	var start bytes.Buffer
	check(nodes[0].SaveSnapshot(ctx, &start))
	check(nodes[0].RestoreSnapshot(ctx, &start))
	newKey("forgotten")
	check(use("forgotten"))
	refused("earlier era")
	fill("after the restore ")
	newKey("unused")
	trade("early")
	write(nodes[1], filepath.Join(dir, "archive.json"))
	var archive bytes.Buffer
	check(nodes[1].SaveSnapshot(ctx, &archive))
	check(os.WriteFile(filepath.Join(dir, "archive.snap"), archive.Bytes(), 0o644))
	trade("late")
	for _, n := range nodes {
		write(n, filepath.Join(dir, "state.json"))
	}
	for _, n := range nodes {
		check(n.Close(ctx))
	}
}

func deliver(_ context.Context, m outbox.Message[parcel]) (string, error) {
	if strings.HasPrefix(m.Key, "away") {
		return "", errors.New("nobody is at home")
	}
	return fmt.Sprint("tracking-", m.Body.Number), nil
}

func write(n *raftstore.Node[depot], file string) {
	check(n.Read(ctx, func(s *depot) {
		r := record{must(json.Marshal(s)), slices.Collect(s.Parcels.All()), keys}
		check(os.WriteFile(file, must(json.Marshal(r)), 0o644))
	}))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
