// Package heartbeat holds what the node that receives an application's heartbeats and the leader must agree on.
package heartbeat

import "time"

// CommitInterval returns how long after committing a heartbeat a node may accept others without committing them.
// The leader never learns of those, so it adds this interval to the application's failover timeout.
func CommitInterval(timeout time.Duration) time.Duration { return timeout / 4 }
