// Package namedrun defines the key of a named run, and the parts of the fingerprint of its job. Both are stored in the
// replicated state, so they must be the same in every release.
package namedrun

import (
	"crypto/sha256"
	"fmt"
	"slices"
)

// Key returns the hash that identifies a user's run.
func Key(user, name string) []byte {
	// The length prefix keeps the boundary between the user and the name unambiguous.
	sum := sha256.Sum256(fmt.Appendf(nil, "%d:%s%s", len(user), user, name))
	return sum[:16]
}

// Part is a part of a job. A fingerprint has one hash for each, in this order. Adding one needs a new command set.
type Part int

// The parts of a job.
const (
	Command Part = iota
	Application
	Class
	Arguments
	Files
	Environment
	Resources
	Queue
	Properties
	Parts // the number of parts
)

var partNames = [Parts]string{
	"command", "application", "class", "arguments", "files", "environment", "resources", "queue", "properties",
}

// Differences returns the names of the parts in which two fingerprints differ. A part that one of them lacks matches
// anything, so a run without a fingerprint matches any job.
func Differences(a, b []uint32) (names []string) {
	for i := range min(len(a), len(b), len(partNames)) {
		if a[i] != b[i] {
			names = append(names, partNames[i])
		}
	}
	return names
}

// OtherProgram reports whether a result of Differences means that the jobs run something else: another command,
// application, class or list of arguments. The other parts may change between tries of one job, as a password does.
func OtherProgram(differences []string) bool {
	return len(differences) > 0 && slices.Contains(partNames[:Arguments+1], differences[0])
}
