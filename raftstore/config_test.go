package raftstore

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
)

// Nodes of earlier releases compare all three timers, and had these for LAN.
func TestEarlierReleasesAcceptOurTimers(t *testing.T) {
	lan, wan := liveness.Timers(LAN), liveness.Timers(WAN)
	earlier := liveness.Timers{Name: "lan", Heartbeat: 200 * time.Millisecond, Election: 200 * time.Millisecond, Lease: 100 * time.Millisecond}
	if lan.Announced() != earlier || wan.Announced() != wan || !earlier.Matches(lan) {
		t.Errorf("announced %#v and %#v, want %#v and %#v", lan.Announced(), wan.Announced(), earlier, wan)
	}
}
