// Package storetest tests programs built on raftstore, as net/http/httptest does
// for net/http. It runs a cluster inside the test's process and injects faults.
//
//	c := storetest.New(t, func() *counter { return &counter{} }, storetest.Options{})
//	leader := c.Leader()
//	leader.Propose([]byte("+1"))
//	leader.Crash() // like SIGKILL
//	c.Leader().Propose([]byte("+1"))
//	leader.Start() // on the same data
//	c.Same()       // all nodes have the same state
//
// You can break:
//
//   - a node: [Node.Crash], [Node.Stop] (gracefully), [Node.Start] again,
//   - the network: [Network.Isolate], [Network.Cut], [Network.Reset] and
//     [Network.Heal] of Cluster.Network,
//   - a disk: [Disk.Hang], [Disk.Slow], [Disk.Fail] and [Disk.Heal] of Node.Disk.
//
// [Replicate] is for an apply function, [New] for a raftstore.Machine, and [Start] for a
// whole program that opens a store itself. [Simulate] chooses the faults for you, and runs in virtual time.
//
// However a raftstore.Replicated was started, the test fails if a command leaves a state
// that a snapshot would lose or change. That check encodes the state after every command. To
// turn it off for a large state, set Hooks.AfterApply to nil in [Options].Tune.
//
// The test also fails if a command has another result or leaves another state on one node
// than on the others, or if anything but apply changes the state. The failure names the
// command, the field and both values. apply is not called again for this. Error texts, fields
// tagged `json:"-"`, types with their own JSON or text methods, and nodes with other types, another
// apply function, more or fewer conversions or another Config.Version are not compared.
// A state of more than about 4,000 values is
// compared less often the larger it is, and at the end of the test. To turn the comparison off,
// set Hooks.Inspect to nil. [Options].RestartFromSnapshots extends it to the caches that apply uses, and
// raftstore.Config.VerifyMarshaled to types with their own methods.
//
// The test fails, too, if apply changes the state and then returns an error that is not in [Options].ErrorsWithChanges.
// [Options].CheckCaches finds indexes that a restart would lose. Both checks need Hooks.Inspect, and the first skips a
// large state if Hooks.AfterApply is nil.
//
// Nothing sleeps for a fixed time. All methods wait for a condition, and fail the
// test with the name of that condition if it isn't met within [Patience]. Like
// [testing.T.Fatal], methods that can fail the test must be called from its
// goroutine; everything else here is safe for concurrent use.
// Where there is no test, as in an example, use a [Program] instead.
//
// If the environment variable STORETEST_LOG is set, the nodes log to standard
// error.
package storetest
