package sse

import (
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

func TestEachChangeIsEncodedOnceForAllReaders(t *testing.T) {
	var shared EncodeCache[string]
	var calls atomic.Int64
	read := func(number uint64, id string) {
		got := shared.Get(&fsm.Change{Number: number, ID: id}, func(c *fsm.Change) string {
			calls.Add(1)
			return c.ID
		})
		if got != id {
			t.Errorf("change %d is %q, want %q", number, got, id)
		}
	}
	var readers sync.WaitGroup
	for range 10 {
		readers.Go(func() {
			for n := range 100 {
				read(uint64(n), strconv.Itoa(n))
			}
		})
	}
	readers.Wait()
	if n := calls.Load(); n != 100 {
		t.Errorf("100 changes were encoded %d times", n)
	}
	read(1, "after a restore")
	read(2+cacheSize, "2")
	read(2, "2")
	if n := calls.Load(); n != 103 {
		t.Errorf("3 other changes were encoded %d times", n-100)
	}
}
