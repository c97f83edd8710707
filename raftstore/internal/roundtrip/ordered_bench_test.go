package roundtrip

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
)

// textKey is what a Go map needs for a key of three parts.
type textKey saleKey

func (k textKey) MarshalText() ([]byte, error) {
	text, err := k.At.AppendText([]byte(k.Customer + "/"))
	return strconv.AppendInt(append(text, '/'), k.Number, 10), err
}

func (k *textKey) UnmarshalText(text []byte) (err error) {
	customer, rest, _ := strings.Cut(string(text), "/")
	at, number, _ := strings.Cut(rest, "/")
	k.Customer = customer
	k.Number, err = strconv.ParseInt(number, 10, 64)
	return cmp.Or(err, k.At.UnmarshalText([]byte(at)))
}

// BenchmarkMillionRecords writes and loads the snapshot of a Go map and of an ordered map.
func BenchmarkMillionRecords(b *testing.B) {
	type sale struct {
		Item  string
		Cents int64
		Paid  bool
	}
	type labeled struct { // not a simple type
		sale
		Labels map[string]string
	}
	record := sale{"green tea", 1250, true}
	name := func(i int) string { return fmt.Sprintf("order-%07d", i) }
	parts := func(i int) saleKey {
		return saleKey{fmt.Sprint("customer-", i%10_000), time.Unix(1.8e9+int64(i), 0).UTC(), int64(i)}
	}
	number := func(i int) int { return i }
	compareMaps(b, "integer", number, number, record)
	compareMaps(b, "string", name, name, record)
	compareMaps(b, "three-part", func(i int) textKey { return textKey(parts(i)) }, parts, record)
	compareMaps(b, "map-in-record", name, name, labeled{sale: record})
}

func compareMaps[G comparable, K, V any](b *testing.B, name string, goKey func(int) G, key func(int) K, record V) {
	numbers := rand.New(rand.NewPCG(1, 1)).Perm(1_000_000)
	b.Run(name+"/go", func(b *testing.B) {
		m := map[G]V{}
		for _, i := range numbers {
			m[goKey(i)] = record
		}
		writeAndLoad(b, &holding[map[G]V]{m})
	})
	b.Run(name+"/ordered", func(b *testing.B) {
		var m ordered.Map[K, V]
		for _, i := range numbers {
			m.Set(key(i), record)
		}
		writeAndLoad(b, &holding[ordered.Map[K, V]]{m})
	})
}

func writeAndLoad[S any](b *testing.B, state *S) {
	c := codecFor[S](1).Described("id")
	data, notes, err := c.EncodeState(state)
	b.Run("write", func(b *testing.B) {
		for b.Loop() {
			_, failed := c.WriteState(io.Discard, state)
			err = cmp.Or(err, failed)
		}
		b.ReportMetric(float64(len(data))/1e6, "MB")
	})
	*state = *new(S) // a node starts without one
	runtime.GC()
	b.Run("load", func(b *testing.B) {
		for b.Loop() {
			_, failed := load(c, data, notes)
			err = cmp.Or(err, failed)
		}
	})
	if err != nil {
		b.Fatal(err)
	}
}

// load decodes a state as a node does at its start.
func load(c Codec, data []byte, notes Notes) (any, error) {
	if !c.Streams() {
		return c.Decode(data, notes)
	}
	v, _, err := c.DecodeStream(bytes.NewReader(data))
	return v, cmp.Or(err, notes.Restore(v))
}
