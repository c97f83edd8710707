package nodeadmin

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestAMemberThatDiffersFailsTheVerification(t *testing.T) {
	v := raftstore.Verification{Members: []raftstore.MemberChecksum{{ID: "n1", Differs: true}, {ID: "n2", Skipped: "it is down"}}}
	var table strings.Builder
	PrintVerification(&table, v)
	differs, err := CheckVerification(v, "repair it")
	assert.Equal(t, "whether a member differs", differs, true)
	if err == nil {
		t.Fatal("the check of a member that differs: got no error, want one")
	}
	assert.Contains(t, table.String(), "differs")
}
