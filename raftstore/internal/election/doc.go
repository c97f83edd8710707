// Package election decides when a node stands for election, and how long an election may take. Raft alone decides
// who wins. DESIGN.md explains the rules.
package election
