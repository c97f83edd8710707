// Package nodeadmin administers a cluster. It has two front ends, the ha-dispatcher command with internal/rest, and package
// raftstore/operator. They differ only in their paths, JSON, credentials and flags, and in the layout of a status.
//
//   - An [Operation] is one thing that an operator can ask of a running cluster: what the node does, and what the command prints.
//   - [Client] chooses a server, waits for the cluster, and repeats a request if that is safe. It speaks a front end's [Protocol].
//   - [Command] runs an operation for a command line.
//   - [View.Health] judges the health of a cluster.
//   - [Files] saves, checks and restores backups, and never destroys what may be the last copy of some data.
//   - [Stopped] reads, backs up and recovers a stopped node.
//   - [CreateCertificates] issues the nodes' TLS certificates.
//   - [Saver] saves backups automatically, at an interval.
package nodeadmin
