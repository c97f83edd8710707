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

type (
	JobID int
	Job   struct {
		Tenant, State string
		Priority      int
	}
	ReadyKey struct {
		Tenant   string
		Priority int
	}
)

var ready = ordered.NewIndex(func(_ JobID, j Job) (ReadyKey, bool) { return ReadyKey{j.Tenant, j.Priority}, j.State == "queued" })

// A tenant's queued jobs, the most urgent first.
func ExampleNewIndex() {
	var jobs ordered.Map[JobID, Job]
	jobs.Set(1, Job{"acme", "queued", 5})
	jobs.Set(2, Job{"acme", "queued", 9})
	jobs.Set(3, Job{"acme", "queued", 1})
	jobs.Set(4, Job{"globex", "queued", 7})

	id, job, _ := ready.Of(jobs).Prefix("acme").Backward().First()
	job.State = "running"
	jobs.Set(id, job)

	page, next := ready.Of(jobs).Prefix("acme").Backward().Page(nil, 1)
	cursor, _ := json.Marshal(next)
	fmt.Println(id, page, string(cursor))
	// Output: 2 [{1 {acme queued 5}}] {"Index":{"Tenant":"acme","Priority":5},"Key":1}
}
