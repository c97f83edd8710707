// Package nodeadmin has the rules for administering a cluster. It has two front ends, the ha-dispatcher command and
// package raftstore/operator, which only parse flags, speak their own wire formats, and print.
//
//   - [Choose] picks a server for a request, and rejects servers of different clusters.
//   - [View.Health] judges the health of a cluster.
//   - [Join] and [Transfer] change the membership and the leader. They run on a node.
//   - [Files] saves, checks and restores backups, and never destroys what may be the last copy of some data.
//   - [Stopped] reads, backs up and recovers a stopped node.
//   - [CreateCertificates] issues the nodes' TLS certificates.
//
// Package backup adds automatic backups.
package nodeadmin
