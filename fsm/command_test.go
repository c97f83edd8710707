package fsm

import (
	"errors"
	"math"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
)

// wantUnchanged runs do and fails if it changed anything but the index.
func (n *node) wantUnchanged(do func()) {
	n.t.Helper()
	before := n.s.View()
	do()
	after := n.s.View()
	before.scalars.index, before.scalars.timeMs = after.scalars.index, after.scalars.timeMs
	if string(snapshotOf(before)) != string(snapshotOf(after)) {
		n.t.Error("a refusal changed the state")
	}
}

func TestAMalformedEntryIsRefused(t *testing.T) {
	n := subscribed(t)
	n.submit(nil)
	id := RequestID{5}
	encode := func(c *fsmpb.Command) []byte {
		data, err := proto.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	for _, c := range []struct {
		name  string
		entry []byte
		want  Code
	}{
		{"empty", nil, CodeUnknownCommand},
		{"garbage", []byte{0xff, 0xff, 0xff}, CodeMalformed},
		{"text", []byte("no command"), CodeMalformed},
		{"number of the future", encode(&fsmpb.Command{Number: 200, RequestId: id[:], TimeMs: 1}), CodeUnknownCommand},
		{"largest number", encode(&fsmpb.Command{Number: math.MaxUint32, RequestId: id[:], TimeMs: 1}), CodeUnknownCommand},
		{"no request id", encode(&fsmpb.Command{Number: 1, TimeMs: 1}), CodeMalformed},
		{"request id of zeros", encode(&fsmpb.Command{Number: 1, RequestId: make([]byte, 16), TimeMs: 1}), CodeMalformed},
		{"short request id", encode(&fsmpb.Command{Number: 1, RequestId: id[:15], TimeMs: 1}), CodeMalformed},
		{"long request id", encode(&fsmpb.Command{Number: 1, RequestId: append(id[:], 1), TimeMs: 1}), CodeMalformed},
		{"no time", encode(&fsmpb.Command{Number: 1, RequestId: id[:]}), CodeMalformed},
		{"negative time", encode(&fsmpb.Command{Number: 1, RequestId: id[:], TimeMs: -1}), CodeMalformed},
		{"time without end", encode(&fsmpb.Command{Number: 1, RequestId: id[:], TimeMs: math.MaxInt64}), CodeMalformed},
		{"too long", make([]byte, maxCommand+1), CodeMalformed},
	} {
		t.Run(c.name, func(t *testing.T) {
			n.t = t
			n.wantUnchanged(func() { wantCode(t, n.raw(c.entry).Code, c.want) })
		})
	}
	for number := range Number(10) {
		if number == 0 {
			continue
		}
		t.Run("body of "+number.Name(), func(t *testing.T) {
			n.t = t
			n.wantUnchanged(func() {
				entry := encode(&fsmpb.Command{Number: uint32(number), RequestId: id[:], TimeMs: 1, Body: []byte{0xff}})
				wantCode(t, n.raw(entry).Code, CodeMalformed)
			})
		})
	}
	t.Run("invalid UTF-8", func(t *testing.T) {
		body := append([]byte{0x0a, 2}, 0xff, 0xfe) // id_prefix
		entry := encode(&fsmpb.Command{Number: 1, RequestId: id[:], TimeMs: 1, Body: body})
		n.t = t
		n.wantUnchanged(func() { wantCode(t, n.raw(entry).Code, CodeMalformed) })
	})
	t.Run("invalid text is not encoded", func(t *testing.T) {
		if _, err := Encode(NumberKillDriver, n.stamp(), &fsmpb.KillDriver{DriverId: "\xff"}); err == nil {
			t.Error("Encode accepted invalid UTF-8, want an error")
		}
	})
}

func TestOutcomesHaveNamesAndErrors(t *testing.T) {
	for c, name := range codeNames {
		err := ResultError(refuse(c, "why"))
		var refused *RefusedError
		if c.String() != name || c.Refused() != (c >= 100) || c.Refused() != errors.As(err, &refused) {
			t.Errorf("code %d has the name %s and the error %v, want %s, and a RefusedError exactly from code 100", c, c, err, name)
		}
		if refused != nil && (refused.Error() != "why" || refused.Code != c) {
			t.Errorf("error %q with code %s, want \"why\" with %s", refused, refused.Code, c)
		}
	}
	if Code(99).String() != "code_99" || (&RefusedError{Code: CodeConflict}).Error() != "conflict" {
		t.Errorf("got the texts %q and %q, want code_99 and conflict", Code(99), &RefusedError{Code: CodeConflict})
	}
	if _, err := DecodeResult([]byte{0xff}); err == nil {
		t.Error("garbage is decoded as a result, want an error")
	}
}

func TestCheckCommandRejectsOnlyUnknownCommands(t *testing.T) {
	command := func(number uint32) []byte {
		data, err := proto.Marshal(&fsmpb.Command{Number: number, RequestId: make([]byte, 16), TimeMs: 1})
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	for n := range commands {
		if err := CheckCommand(command(uint32(n))); err != nil {
			t.Error(err)
		}
	}
	if CheckCommand(command(200)) == nil {
		t.Error("CheckCommand accepted command 200, want an error")
	}
	for _, garbage := range [][]byte{nil, {0xff}, []byte("hello"), {8}} {
		if err := CheckCommand(garbage); err != nil {
			t.Errorf("CheckCommand(%q) = %v, want nil", garbage, err)
		}
	}
}

func TestAnEntryGetsOnlyTheStampsThatAllMembersKnow(t *testing.T) {
	for set, want := range map[uint32]*fsmpb.Command{2: {}, 3: {ClockMs: 7}, 4: {ClockMs: 7, CommandSet: 4}} {
		got := new(fsmpb.Command)
		if err := proto.Unmarshal(StampClock(nil, 7, set), got); err != nil || !proto.Equal(got, want) {
			t.Errorf("command set %d: got {%v} and %v, want {%v}", set, got, err, want)
		}
	}
}
