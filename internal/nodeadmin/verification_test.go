package nodeadmin

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestAVerificationAdvisesNoRepairForAnotherBuild(t *testing.T) {
	t.Parallel()
	v := raftstore.Verification{Members: []raftstore.MemberChecksum{
		{ID: "n1", Checksum: "aa"}, {ID: "n2", Checksum: "bb", Differs: true, OtherBuild: true},
	}}
	var table strings.Builder
	assert.NoError(t, printChecksums(&table, v))
	assert.Contains(t, table.String(), "differs from the build in force")
	err := checkVerification(v, "wipe it")
	assert.Equal(t, "the exit code", console.ExitCode(err), console.ExitFailed)
	assert.ErrorContains(t, err, "the state differs on n2, where another build has made it; repair nothing")
}
