package nodeadmin_test

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestAVerificationAdvisesNoRepairForAnotherBuild(t *testing.T) {
	t.Parallel()
	v := raftstore.Verification{Members: []raftstore.MemberChecksum{
		{ID: "n1", Checksum: "aa"}, {ID: "n2", Checksum: "bb", Differs: true, OtherBuild: true},
	}}
	var table strings.Builder
	nodeadmin.PrintVerification(&table, v)
	assert.Contains(t, table.String(), "differs from the build in force")
	differs, err := nodeadmin.CheckVerification(v, "wipe it")
	assert.Equal(t, "the states differ", differs, true)
	assert.ErrorContains(t, err, "the state differs on n2, where another build has made it; repair nothing")
}
