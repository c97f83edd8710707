package bench_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// invoice is a command of the size and shape that real services have.
type invoice struct {
	Account string
	Address string
	Due     time.Time
	Lines   []invoiceLine
}

type invoiceLine struct {
	Article  string
	Quantity int
	Cents    int64
}

func newInvoice(n int) invoice {
	return invoice{
		Account: counterName(n),
		Address: "Accounts Payable, 1200 Lakeside Boulevard, Springfield, Oregon 97477",
		Due:     time.Unix(1_800_000_000+int64(n), 0).UTC(),
		Lines:   []invoiceLine{{"keyboard-1041", 1, 4999}, {"monitor-2712", 2, 21900}, {"cable-0305", 4, 799}},
	}
}

func (c *counters) bill(i invoice) (int64, error) { return c.add(i.Account, 1) }

func withInvoices(at counterPlace) counterNode {
	var kinds raftstore.Kinds[counters]
	bill := raftstore.Register(&kinds, "bill", (*counters).bill)
	return replicateCounters(at, kinds.Apply, func(n int) raftstore.Command { return bill.Command(newInvoice(n)) })
}

func bareInvoice(n int) []byte {
	data, err := json.Marshal(newInvoice(n))
	must(err)
	return data
}

func TestAnInvoiceHasThePublishedSize(t *testing.T) {
	if size := len(bareInvoice(0)); size != 300 {
		t.Errorf("an invoice has %d bytes, want 300", size)
	}
}
