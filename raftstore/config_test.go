package raftstore

import (
	"testing"
	"time"
)

// Nodes of earlier releases compare all three timers, and had these for LAN.
func TestEarlierReleasesAcceptOurTimers(t *testing.T) {
	earlier := Profile{"lan", 200 * time.Millisecond, 200 * time.Millisecond, 100 * time.Millisecond}
	if LAN.announced() != earlier || WAN.announced() != WAN || !earlier.sameTimers(LAN) {
		t.Errorf("they hear of %v and %v", LAN.announced(), WAN.announced())
	}
}
