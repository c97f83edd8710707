// Package election decides when a node campaigns, and how long an election may take. It keeps nodes with slow disks
// from splitting the vote, or from timing out and starting over.
//
// The package only ever delays a campaign. Raft alone decides who wins, so a mistake here costs time, but not data. The
// Coordinator hooks into raft through Transport, StableStore and raft's observations. DESIGN.md explains the rules.
package election
