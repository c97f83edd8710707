package fsm

import (
	"bytes"
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

func numberOf(t testing.TB, entry []byte) Number {
	t.Helper()
	var c fsmpb.Command
	if err := proto.Unmarshal(entry, &c); err != nil {
		t.Fatal(err)
	}
	return Number(c.Number)
}

func FuzzApply(f *testing.F) {
	n := small(f)
	base := snapshotBytes(n.s)
	for _, entry := range n.log {
		f.Add(entry)
	}
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, entry []byte) {
		s := restored(t, base)
		first := s.Apply(s.Index()+1, entry)
		r, err := fsmpb.DecodeResult(first)
		if err != nil || r.Index != s.Index() {
			t.Fatalf("result %x: %v, want a valid one with index %d", first, err, s.Index())
		}
		checkInvariants(t, s)
		again := restored(t, base)
		if second := again.Apply(again.Index()+1, entry); !bytes.Equal(first, second) {
			t.Fatalf("the result of the same entry: got %x, want %x", second, first)
		}
		if !bytes.Equal(snapshotBytes(s), snapshotBytes(again)) {
			t.Fatal("the snapshots after the same entry: got two different ones, want the same")
		}
		restored(t, snapshotBytes(s))
	})
}

// The checksum would stop nearly every mutation, so the test corrects it to reach
// the code behind it.
func FuzzRestore(f *testing.F) {
	data := snapshotBytes(small(f).s)
	f.Add(data[:len(data)-4])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, body []byte) {
		var b bytes.Buffer
		sum := &checksumWriter{w: &b}
		_, _ = sum.Write(body)
		b.Write([]byte{byte(sum.crc >> 24), byte(sum.crc >> 16), byte(sum.crc >> 8), byte(sum.crc)})
		s := New()
		if err := s.Restore(&b); err != nil {
			if !errors.Is(err, ErrSnapshot) || s.View().Len() != 0 {
				t.Fatalf("error %v and %d drivers, want ErrSnapshot and none", err, s.View().Len())
			}
			return
		}
		v := s.View()
		if c := v.Counts(); c.Waiting+c.Active+c.Retrying+c.Finished != v.Len() {
			t.Fatalf("the counts are %+v, want a sum of %d", c, v.Len())
		}
		for _, event := range []string{FrameworkRemove, FrameworkReset} { // covers all active drivers
			entry, _ := Encode(fsmpb.NumberFrameworkEvent, Stamp{RequestID: RequestID{1}, TimeMs: 1}, &fsmpb.FrameworkEvent{Event: event})
			s.Apply(s.Index()+1, entry)
		}
		restored(t, snapshotBytes(s))
	})
}
