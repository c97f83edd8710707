// Package membership decides which nodes belong to a cluster and which of them vote. It bootstraps a cluster,
// admits and promotes members, and keeps nodes that have lost data from voting. DESIGN.md explains why that is
// safe.
package membership
