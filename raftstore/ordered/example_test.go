package ordered_test

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
)

func ExampleMap() {
	var stock ordered.Map[string, int]
	stock.Set("pears", 3)
	stock.Set("figs", 0)
	stock.Set("apples", 5)
	for fruit, count := range stock.All() {
		if count == 0 {
			stock.Delete(fruit)
		}
	}
	data, err := json.Marshal(stock)
	fmt.Println(string(data), err)
	// Output: [{"Key":"apples","Value":5},{"Key":"pears","Value":3}] <nil>
}

// One customer's orders, newest first, page by page.
func ExampleRange_Page() {
	type key struct {
		Customer string
		Placed   time.Time
	}
	march := func(day int) time.Time { return time.Date(2026, time.March, day, 0, 0, 0, 0, time.UTC) }
	var orders ordered.Map[key, string]
	orders.Set(key{"alice", march(1)}, "tea")
	orders.Set(key{"bob", march(2)}, "coffee")
	orders.Set(key{"alice", march(3)}, "milk")
	orders.Set(key{"alice", march(4)}, "sugar")

	page, next := orders.Prefix("alice").Backward().Page(nil, 2)
	fmt.Println(page[0].Value, page[1].Value)
	page, next = orders.Prefix("alice").Backward().Page(next, 2)
	fmt.Println(page[0].Value, next)
	// Output:
	// sugar milk
	// tea <nil>
}

// The price that applies to a quantity.
func ExampleRange_First() {
	var prices ordered.Map[int, string]
	prices.Set(1, "retail")
	prices.Set(100, "bulk")
	prices.Set(1000, "wholesale")
	fmt.Println(prices.Range().AtMost(250).Backward().First())
	// Output: 100 bulk true
}
