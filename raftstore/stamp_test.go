package raftstore_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// wrapper adds a prefix, so its Stamp can't use the space that it gets.
type wrapper struct{ list }

var _ raftstore.Stamper = (*wrapper)(nil)

func (*wrapper) Stamp(data []byte, version uint32) []byte {
	return fmt.Appendf(nil, "v%d %s", version, data)
}

func TestAStampMayBeANewSlice(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := storetest.New(t, func() *wrapper { return &wrapper{} }, lan(storetest.Options{}))
		leader := c.Leader()
		var all sync.WaitGroup
		for i := range 50 {
			all.Go(func() { leader.Propose(fmt.Appendf(nil, "command %d", i)) })
		}
		all.Wait()
		seen := make(map[string]bool)
		for _, cmd := range leader.Inside().all() {
			seen[string(cmd)] = true
		}
		for i := range 50 {
			if want := fmt.Sprintf("v1 command %d", i); !seen[want] {
				t.Errorf("no %q", want)
			}
		}
	})
}
