// Package framework is the engine that runs one Mesos framework while its node is the leader. Spark drivers,
// coarse-grained executors and fine-grained tasks are implemented as policies on top of it.
//
// An [Engine] subscribes to Mesos, and resubscribes when the connection is lost. The lifetime of each scheduler client
// is a [Session]: one goroutine that wakes up when something happens and takes one step:
//
//	status updates                → log → ACKNOWLEDGE               updates.go, acks.go
//	offers → policy → intents     → log → ACCEPT, DECLINE           offers.go, launch.go
//	tasks that must stop          → KILL, retried until they do     calls.go
//	tasks with no recent status   → RECONCILE, retried likewise     calls.go
//	a framework that has stopped  → TEARDOWN                        teardown.go
//
// No task is launched before its intent is committed, and no status update is acknowledged before it is committed.
// A KILL cannot overtake the ACCEPT of its task, because the same goroutine sends both. session.go explains these
// invariants.
//
// A [Record] reads and writes the replicated state of the framework. A [Policy] decides what to launch.
//
// Two checks precede a subscription. The owner check (owner.go) keeps a restored or recovered copy of the cluster from
// taking the framework away from the original. [Eligibility] keeps a node from subscribing at another Mesos than the
// one that the cluster uses, and [Handover] moves leadership away from a node that cannot subscribe.
package framework
