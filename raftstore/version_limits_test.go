package raftstore

import (
	"bytes"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
)

func TestArchivesAreRestoredUpToTheNodesOwnVersion(t *testing.T) {
	asLeader(t, func(g *rig) {
		restore := func(version uint32) error {
			var archive bytes.Buffer
			g.want("the archive", WriteArchive(&archive, ArchiveMeta{Size: 1, Version: version}, strings.NewReader("x")), nil)
			return g.RestoreSnapshot(g.ctx(), &archive)
		}
		g.want("the next version", restore(rigVersion+1), ErrTooOld)
		g.wantState("")
		g.want("its own version", restore(rigVersion), nil)
		g.wantState("x")
	})
}

func TestAMemberThatIsOneVersionBehindPreventsARestore(t *testing.T) {
	withRig(t, func(g *rig) {
		g.n3.play(script{hello: func(h *liveness.Hello) { h.Version-- }})
		g.open()
		g.awaitOffice()
		g.want("the restore", g.restore(), ErrTooOld)
		g.wantState("")
	})
}

func TestThePreviousVersionDoesNotOpenTheDirectory(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.Crash()
		g.config.Version--
		g.want("Open", g.tryOpen(g.ctx()), ErrTooOld)
	})
}
