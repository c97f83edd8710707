package workaround

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAFollowerThatHangsOrFailsDoesNotStopCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pins
		expect := func(after time.Duration, want uint64) {
			t.Helper()
			time.Sleep(after)
			if got := p.limit(100); got != want {
				t.Errorf("a compaction may reach entry %d, want %d", got, want)
			}
		}
		failed, installed := p.pin(10), p.pin(20)
		p.pin(30)
		expect(time.Minute, 9)
		failed(false)
		installed(true)
		expect(time.Second, 19)
		expect(time.Minute, 29)
		expect(3*time.Minute, 100)
	})
}
