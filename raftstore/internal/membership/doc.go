// Package membership decides which nodes belong to a cluster, which of them vote, and whether the cluster may serve.
//
// It bootstraps a cluster, admits and promotes members, keeps nodes that have lost data from voting, and stops a
// cluster that a recovery has replaced. All of that is done by the Manager, of which each node has one. DESIGN.md
// explains why the rules are safe.
package membership
