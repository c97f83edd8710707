//go:build unix

package schema

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
)

var recordCount = flag.Int("records", 1_000_000, "the number of records in BenchmarkMillionRecords")

type (
	sale struct {
		Item  string
		Cents int64
		Paid  bool
	}
	saleID [16]byte
)

func (id saleID) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, id[:]), nil }

func (id *saleID) UnmarshalText(text []byte) error {
	_, err := hex.Decode(id[:], text)
	return err
}

// BenchmarkMillionRecords writes and loads the snapshot of a Go map and of an ordered map. Run it with -benchtime 1x.
func BenchmarkMillionRecords(b *testing.B) {
	type (
		small   struct{ A, B int64 }
		labeled struct {
			sale
			Labels map[string]string
		}
		identified struct {
			sale
			ID saleID
		}
	)
	record := sale{"green tea", 1250, true}
	compareMaps(b, "small", func(i int) int64 { return int64(i) }, small{1250, 3})
	compareMaps(b, "string", saleName, record)
	compareMaps(b, "map-in-record", saleName, labeled{sale: record})
	compareMaps(b, "uuid", saleName, identified{record, saleID{1}})

	b.Run("rare-tag/go", func(b *testing.B) { onlyLoad(b, besideRareTag(goMapOf(saleName, record))) })
	b.Run("rare-tag/ordered", func(b *testing.B) { onlyLoad(b, besideRareTag(orderedMapOf(saleName, record))) })

	four := func() map[string]sale { return map[string]sale{"a": record, "b": record, "c": record, "d": record} }
	fourSorted := func() ordered.Map[string, sale] { return sorted(four()) }
	b.Run("nested/go", func(b *testing.B) { writeAndLoad(b, new(groupsOfFour(four))) })
	b.Run("nested/ordered", func(b *testing.B) { writeAndLoad(b, new(sorted(groupsOfFour(fourSorted)))) })

	type extended struct {
		sale
		Note string
	}
	b.Run("new-field/go", func(b *testing.B) { loadAs[map[string]extended](b, goMapOf(saleName, record)) })
	b.Run("new-field/ordered", func(b *testing.B) { loadAs[ordered.Map[string, extended]](b, orderedMapOf(saleName, record)) })
}

func saleName(i int) string { return fmt.Sprintf("order-%07d", i) }

func shuffledNumbers() []int { return rand.New(rand.NewPCG(1, 1)).Perm(*recordCount) }

func goMapOf[K comparable, V any](key func(int) K, record V) map[K]V {
	m := map[K]V{}
	for _, i := range shuffledNumbers() {
		m[key(i)] = record
	}
	return m
}

func orderedMapOf[K, V any](key func(int) K, record V) (m ordered.Map[K, V]) {
	for _, i := range shuffledNumbers() {
		m.Set(key(i), record)
	}
	return m
}

func groupsOfFour[M any](group func() M) map[string]holder[M] {
	m := map[string]holder[M]{}
	for i := range *recordCount / 4 {
		m[saleName(i)] = holder[M]{group()}
	}
	return m
}

// rareState can only be decoded by encoding/json.
type rareState[M any] struct {
	Records M
	Next    int64 `json:",string"`
}

func besideRareTag[M any](m M) rareState[M] { return rareState[M]{Records: m} }

func compareMaps[K comparable, V any](b *testing.B, name string, key func(int) K, record V) {
	b.Run(name+"/go", func(b *testing.B) { writeAndLoad(b, new(goMapOf(key, record))) })
	b.Run(name+"/ordered", func(b *testing.B) { writeAndLoad(b, new(orderedMapOf(key, record))) })
}

// writeAndLoad reports the two times separately, and leaves the loaded state in place of the written one.
func writeAndLoad[S any](b *testing.B, state *S) {
	c := roundtrip.NewCodec(reflect.TypeFor[S](), 1).WithSchemaID("id")
	var writing, loading time.Duration
	for b.Loop() {
		var snapshot roundtrip.Buffer
		var notes roundtrip.Notes
		writing += timeStep(b, func() (err error) {
			notes, err = c.WriteState(&snapshot, state)
			return err
		})
		data := snapshot.Take()
		*state = *new(S) // a node starts without one
		loading += timeStep(b, func() error {
			loaded, err := loadSnapshot(c, data, notes)
			state = loaded.(*S)
			return err
		})
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(writing.Seconds()/float64(b.N), "s/snapshot")
	b.ReportMetric(loading.Seconds()/float64(b.N), "s/start")
}

func onlyLoad[S any](b *testing.B, state S) { loadAs[S](b, state) }

// loadAs measures the first start of a release whose state has the type S.
func loadAs[S any](b *testing.B, state any) {
	old := store(reflect.Zero(reflect.TypeOf(state)).Interface())
	data, err := json.Marshal(state) // without the checks of a snapshot, which take long
	if err != nil {
		b.Fatal(err)
	}
	old.data = data
	var loading time.Duration
	for b.Loop() {
		loading += timeStep(b, func() error {
			_, _, err := old.readAs(reflect.TypeFor[S]())
			return err
		})
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(loading.Seconds()/float64(b.N), "s/start")
}

// timeStep returns the CPU time of a step, including that of the garbage collector.
func timeStep(b *testing.B, step func() error) time.Duration {
	runtime.GC()
	before := cpuTime(b)
	if err := step(); err != nil {
		b.Fatal(err)
	}
	return cpuTime(b) - before
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// loadSnapshot decodes a state as a node does at its start.
func loadSnapshot(c roundtrip.Codec, data []byte, notes roundtrip.Notes) (any, error) {
	if !c.CanStream() {
		return c.Decode(data, notes)
	}
	v, _, err := c.DecodeStream(bytes.NewReader(data))
	return v, cmp.Or(err, notes.Restore(v))
}
