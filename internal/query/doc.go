// Package query is the read side of the replicated state. It searches an fsm.View for drivers, converts records to the
// messages of package api, and explains them in words. The HTTP interface, the web UI and the hosted applications all
// use it, so that they show the same thing.
//
// It does the same for schedules and the outcomes of their times. [AgentList] adds what Mesos reports about its agents, and
// [Diagnose] finds the reason for a failure in a driver's output.
//
// The package never changes the state. Free text from submissions, drivers and Mesos passes through Redact before it is
// shown.
package query
