package propose

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// These ids are in the logs of all releases. With others, a request that is repeated during an
// upgrade would be a new one.
func TestAKeyHasTheSameIDInEveryRelease(t *testing.T) {
	s := Stamp(time.UnixMilli(5), "submit", "K")
	if hex.EncodeToString(s.RequestID[:]) != "683c1a01d5b899fb4c18e36a62386784" {
		t.Errorf("request ID = %x, want 683c1a01d5b899fb4c18e36a62386784", s.RequestID[:])
	}
	if s.TimeMs != 5 || s.Fingerprint == 0 || s.FormerID != (fsm.RequestID{}) {
		t.Errorf("stamp = %+v, want time 5, a fingerprint and no former ID", s)
	}
	of := Stamp(time.UnixMilli(5), "submit", "user\x00K")
	assert.Equal(t, "the former ID with a user", of.FormerID, s.RequestID)
	assert.Equal(t, "the request ID with a user", hex.EncodeToString(of.RequestID[:]), "b4087668b3a619d6780c7dfc7b31f581")
	a, b := Stamp(time.Now(), "submit", ""), Stamp(time.Now(), "submit", "")
	if a.RequestID == b.RequestID {
		t.Errorf("the IDs of two requests without a key: got %x twice, want different ones", a.RequestID)
	}
	assert.Equal(t, "the fingerprint without a key", a.Fingerprint, 0)
}
