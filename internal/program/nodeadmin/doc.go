// Package nodeadmin has the rules for administering a cluster. Its two fronts are ha-dispatcher and raftstore/operator.
// They only parse flags, speak their wire formats, and print.
//
//   - [Choose] picks a server, and refuses servers of different clusters.
//   - [View.Health] judges a cluster.
//   - [Join] and [Transfer] change it. They run on a node.
//   - [Files] saves, checks and restores backups, and never destroys what may be the last copy.
//   - [Stopped] reads, backs up and recovers a stopped node.
//
// Package backup adds automatic backups.
package nodeadmin
