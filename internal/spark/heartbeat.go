package spark

import "time"

// This file defines the timing of an application's heartbeats, on which the node that receives them and the
// leader that expires the application must agree.

// HeartbeatCommitInterval returns for how long after committing a heartbeat a node may accept further heartbeats without
// committing them, given the application's failover timeout. The leader never learns of the uncommitted heartbeats, so
// it adds this interval to the timeout before it expires the application.
func HeartbeatCommitInterval(timeout time.Duration) time.Duration { return timeout / 4 }
