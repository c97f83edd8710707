package node

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

func TestTokensGetTheSameNoticeAsCertificates(t *testing.T) {
	const day = 24 * time.Hour
	end := time.Now()
	k := &fsm.Token{CreatedMs: end.Add(-90 * day).UnixMilli(), ExpiresMs: end.UnixMilli()}
	for left, want := range map[time.Duration][2]bool{50 * day: {}, 8 * day: {true, false}, 7 * day: {true, true}, -time.Hour: {true, true}, -2 * day: {true, false}} {
		e := expiryOf(k, end.Add(-left), end.Add(-left))
		if got := [2]bool{e.countsUse(), e.warns()}; got != want {
			t.Errorf("%v left: counts use, warns = %v, want %v", left, got, want)
		}
	}
}
