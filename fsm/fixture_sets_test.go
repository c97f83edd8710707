package fsm

import (
	"encoding/hex"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// underSet returns a recorded log in which every entry has the given command set.
func underSet(steps [][]byte, set uint64) [][]byte {
	field := protowire.AppendVarint(protowire.AppendTag(nil, 7, protowire.VarintType), set)
	steps = slices.Clone(steps)
	for i, step := range steps {
		if len(step) > 0 && step[0] != 0 {
			steps[i] = slices.Concat(step, field) // the last value of a field counts
		}
	}
	return steps
}

// Each of these logs has another outcome if a rule begins one command set early or late. Release 0.6.0 has the same checksums,
// so never rewrite them.
func TestRulesBeginWithTheSameCommandSetAsInTheirRelease(t *testing.T) {
	logs := recordedLogs(t, 9)
	for _, c := range []struct {
		log      int
		set      uint64
		checksum string
	}{
		{65, 7, "7b088ee3"}, {95, 3, "7e6c3cb1"}, {95, 4, "1c2b7a0a"}, {121, 6, "c91561af"}, {121, 7, "13d28886"},
		{127, 7, "13d28886"}, {127, 8, "3463ec97"}, {153, 7, "4b5d4632"}, {165, 8, "81f7d5a8"}, {186, 8, "62dd02c3"},
		{269, 7, "43a716f4"}, {281, 5, "d521979f"}, {317, 8, "cfdcd5b7"}, {345, 6, "73486d05"}, {413, 7, "5b788f25"},
		{413, 8, "c4e84e59"}, {493, 7, "4d80e276"}, {493, 8, "2d167907"}, {527, 7, "0b1c4262"}, {559, 8, "0c164157"},
		{625, 5, "87f7d0ce"}, {666, 8, "bfceb231"}, {667, 7, "17b3f91a"}, {700, 7, "c65c76dd"}, {718, 7, "8af40d5c"},
		{718, 8, "2849e401"}, {769, 8, "7e6ac68a"}, {801, 8, "3fceb75d"}, {803, 6, "bee721f0"}, {803, 7, "ee9df3fa"},
		{805, 7, "1af2150b"}, {928, 6, "441d0bf1"}, {1107, 8, "1ae83e7d"}, {1111, 5, "3bd25a44"}, {1120, 8, "a210fbde"},
	} {
		if steps := underSet(logs[c.log], c.set); hex.EncodeToString(checksumOfLog(t, steps)) != c.checksum {
			t.Errorf("a node of release 0.6.0 would differ from this one after log %d:\n%s", c.log, describeLog(steps))
		}
	}
}

func TestAnOldRequestThatLeavesTheWindowStaysWithItsDriverFromCommandSet6On(t *testing.T) {
	for set, want := range map[uint32]bool{5: false, 6: true} {
		n := subscribed(t)
		n.set = 5
		n.policy(func(p *Policy) { p.DedupWindow = 1 })
		first := n.submit(nil)
		n.set = set
		n.do(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: "another"})
		d, _ := n.s.Driver(first)
		assert.Equal(t, "the driver has its origin", d.Origin != Origin{}, want)
	}
}
