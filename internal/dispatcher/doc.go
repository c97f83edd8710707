// Package dispatcher implements Spark's cluster mode on Mesos. It accepts drivers, runs each of
// them as a Mesos task, and restarts supervised ones when they fail.
//
// Every node runs a Service, which writes client requests to the replicated log and answers
// queries. The leader also runs a Leader, the only part that talks to Mesos. It never asks
// Mesos to do anything before the intent is committed, and never acknowledges a status before
// it is committed:
//
//	submission ─► log ─► QUEUED
//	offers + queue ─► plan ─► intent ─► log ─► ACCEPT
//	status ─► log ─► ACKNOWLEDGE
//
// So the next leader finds everything it needs in the log. It subscribes with the same
// framework id, which closes the subscription of the previous leader, and asks Mesos about
// every attempt.
//
// The engine in internal/framework makes the calls to Mesos. It reads the drivers' tasks through
// record.go, and asks driver_policy.go what to launch. A submission starts in driver_submit.go, a
// kill in service.go, and the runs of schedules in schedule_runs.go.
//
// The leader also sends the messages of webhooks; see webhooks.go.
//
// Package launch turns a submission into a Mesos task, rest serves Spark's protocol, and ui serves web pages.
package dispatcher
