package raftstore

import (
	"testing"
	"time"
)

// Nodes of earlier releases compare all three timers, and had these for LAN.
func TestEarlierReleasesAcceptOurTimers(t *testing.T) {
	lan, wan := timers(LAN), timers(WAN)
	earlier := timers{"lan", 200 * time.Millisecond, 200 * time.Millisecond, 100 * time.Millisecond}
	if lan.announced() != earlier || wan.announced() != wan || !earlier.sameTimers(lan) {
		t.Errorf("announced %#v and %#v, want %#v and %#v", lan.announced(), wan.announced(), earlier, wan)
	}
}
