// Package testcluster runs dispatcher nodes inside a test, with a small Mesos,
// and injects faults. Unless a test brings a real Mesos, everything runs in virtual
// time, over a network in memory, with the default timers.
//
// A Cluster is a storetest.Cluster of three nodes, which are configured as in the
// command ha-dispatcher: each has its own log on disk, REST port and web port.
// Besides the faults of storetest (nodes, the network between them, and disks),
// there are:
//
//   - the connection to Mesos: CutMesos, SilenceMesos and HealMesos of a node
//   - points in the code: arm a failpoint, and the node that reaches it crashes
//     or pauses
//   - Mesos itself, through the methods of Cluster.Mesos
//
// Drivers are functions that write a journal: which attempt ran, as which
// process, and whether an earlier attempt was still running at that moment. The
// package's own tests compare it with the replicated state, and with what the
// clients were told; see check_test.go.
package testcluster
