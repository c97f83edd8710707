// Package build names the running executable, and ranks the nodes' states for a leader that may not act on its own. DESIGN.md
// has the protocol, and builds.pml a model of it.
package build

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"os"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// OfExecutable returns a hash of the running executable.
var OfExecutable = sync.OnceValues(func() (string, error) {
	f, err := os.Open("/proc/self/exe") // on Linux, this works even if an upgrade has replaced the file
	if err != nil {
		var path string
		if path, err = os.Executable(); err == nil {
			f, err = os.Open(path)
		}
	}
	sum := xxhash.New()
	if err == nil {
		defer f.Close()
		_, err = io.Copy(sum, f)
	}
	if err != nil {
		return "", fmt.Errorf("raftstore: the executable cannot be read, so set Config.Build to a name for it: %w", err)
	}
	return fmt.Sprintf("%016x", sum.Sum64()), nil
})

// Standing is what a node says about its state. It is sent with gob, so the fields must keep their names.
type Standing struct {
	Build format.Build // the node's own
	format.Builds
	OwnTypes    uint64   // identifies the types of the state in Build; 0 for release 0.9.0
	OwnCommands []uint32 // see format.Switch.Commands
	Applied     uint64   // Builds describes the state at this index or a later one
	Progress    uint64   // changes while the node's applier moves
	LastRecord  uint64   // the highest index for which the node has recorded outcomes
	// HasAllRecords means that the node has last stopped cleanly, so no power failure has cost it any record.
	HasAllRecords bool
	DifferedAt    uint64 // the latest entry with another checksum than that of the node's state
	Consents      bool   // an operator has accepted the node's new logic
	Differs       bool   // its state is known to differ from another member's, or did so before its restart
	// Compared means that the node has caught up since its start, and that its outcomes have matched the leader's.
	Compared bool
	// Unable means that the node is stopping, is stuck, cannot write or keeps losing the leadership, or that its state is known to
	// differ from the majority's.
	Unable bool
	// Mismatch says why the node's build contradicts the recorded outcomes of the entry MismatchAt, or is empty.
	Mismatch   string
	MismatchAt uint64
}

// IsExact reports whether only the builds in force have applied commands to the state.
func (s *Standing) IsExact() bool { return s.ForeignFrom == 0 && s.Mismatch == "" }

// MayAct reports whether the node could act as the leader without a switch.
func (s *Standing) MayAct() bool { return s.IsExact() && s.Build == s.InForce }

// MayHaveAnswered reports whether a client may have got the outcomes of an entry from this node.
func (s *Standing) MayHaveAnswered(index uint64) bool {
	return !s.HasAllRecords || s.LastRecord >= index
}

// Compare ranks the states of two nodes that have applied the same commands. The result is positive if s is the better one.
func (s *Standing) Compare(other *Standing) int {
	return cmp.Or(cmp.Compare(s.exactBefore(), other.exactBefore()), cmp.Compare(s.rank(), other.rank()))
}

// exactBefore returns the index before which the state is exact. A state with a mismatch is of no use.
func (s *Standing) exactBefore() uint64 {
	if s.Mismatch != "" {
		return 0
	}
	return cmp.Or(s.ForeignFrom, math.MaxUint64)
}

// rank orders states that are exact for equally long. An exact one that differs is the worst, and the build in force breaks a tie.
func (s *Standing) rank() (rank int) {
	if s.Build == s.InForce {
		rank++
	}
	if s.Differs && s.IsExact() {
		rank -= 2
	}
	return rank
}
