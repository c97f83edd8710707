package nodeadmin

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestAMemberThatDiffersFailsTheVerification(t *testing.T) {
	v := raftstore.Verification{Members: []raftstore.MemberChecksum{{ID: "n1", Differs: true}, {ID: "n2", Skipped: "it is down"}}}
	var table strings.Builder
	PrintVerification(&table, v)
	if differs, err := CheckVerification(v, "repair it"); !differs || err == nil || !strings.Contains(table.String(), "differs") {
		t.Errorf("got %t, %v and the table\n%s", differs, err, &table)
	}
}
