package format

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

func writeText(text string) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	}
}

// If a byte of a snapshot is lost or changed in transit, both storing and reading
// it fail.
func TestDamagedSnapshotsAreNoticed(t *testing.T) {
	for _, c := range []*Metadata{nil, {Cluster: "c", Version: 2, Nonvoters: []string{"n4"}}} {
		var whole bytes.Buffer
		if err := WriteSnapshot(&whole, c, writeText("some state")); err != nil {
			t.Fatal(err)
		}
		read := func(b []byte) (string, error) {
			var check SnapshotChecker
			for _, part := range bytes.SplitAfter(b, []byte("s")) { // in arbitrary pieces
				check.Write(part)
			}
			h, r, err := OpenSnapshot(bytes.NewReader(b))
			if err != nil {
				return "", err
			}
			state, err := io.ReadAll(r)
			if stored := check.Check(); (stored == nil) != (err == nil) {
				t.Errorf("% x: stored with %v, read with %v", b, stored, err)
			}
			if c != nil && err == nil && !h.Metadata.Equal(c) {
				t.Errorf("metadata %+v", h.Metadata)
			}
			return string(state), err
		}
		if got, err := read(whole.Bytes()); err != nil || got != "some state" {
			t.Fatalf("read %q, %v; want the state that was written", got, err)
		}
		if c == nil {
			continue // format 1 has no checksum
		}
		for i := range whole.Len() {
			if i >= 8 && i < fixedHeaderLen {
				continue // index and term, which the store fills in
			}
			b := bytes.Clone(whole.Bytes())
			b[i] ^= 4
			if got, err := read(b); err == nil {
				t.Errorf("byte %d changed, and %q was read", i, got)
			}
			if _, err := read(whole.Bytes()[:i]); err == nil {
				t.Errorf("%d of %d bytes were taken for all", i, whole.Len())
			}
		}
	}
}

func TestASnapshotWithUnusableMetadataIsRefused(t *testing.T) {
	for _, cluster := range []string{"", strings.Repeat("c", maxMetadataBytes)} {
		var b bytes.Buffer
		if err := WriteSnapshot(&b, &Metadata{Cluster: cluster}, writeText("state")); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadSnapshotHeader(&b); !errors.Is(err, errs.ErrBadSnapshot) {
			t.Errorf("with an id of %d bytes: got %v, want ErrBadSnapshot", len(cluster), err)
		}
	}
}
