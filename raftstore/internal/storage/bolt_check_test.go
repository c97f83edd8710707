package storage

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// Whatever happens to the pages of a log, the node starts with all entries, or says what is damaged.
func TestDamagedPagesNeitherEndNorBlockTheProcess(t *testing.T) {
	d, err := OpenDir(filepath.Join(fastDir(t), "n1"), "n1", &Keyring{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	open := func() (*LogFiles, error) { return d.openChecked(Bolt, slog.New(slog.DiscardHandler)) }
	s, err := open()
	if err != nil {
		t.Fatal(err)
	}
	vote(t, s)
	var logs []*raft.Log
	for i := range uint64(1500) {
		l := entry(i + 1)
		if i%100 == 0 {
			l.Data = make([]byte, 9000) // more than one page
		}
		format.AddChecksum(l)
		logs = append(logs, l)
	}
	if err := errors.Join(s.Log.LogStore.StoreLogs(logs), s.Log.DeleteRange(1, 300), s.Close()); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(d.Path, logPaths[Bolt])
	good, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	const page = 4096
	random := rand.New(rand.NewPCG(1, 2))
	noticed := 0
	for n := range 200 {
		bad := bytes.Clone(good)
		at := random.IntN(len(bad)/page) * page
		switch other := random.IntN(len(bad)/page) * page; n % 6 {
		case 0:
			bad[random.IntN(len(bad))] ^= 1 << random.IntN(8)
		case 1, 2: // where most of the structure is
			bad[at+random.IntN(64)] ^= 1 << random.IntN(8)
		case 3: // a circle, or a page that is used twice
			copy(bad[at:at+page], bad[other:])
			copy(bad[at:at+8], good[at:])
		case 4:
			clear(bad[at : at+page])
		case 5:
			bad = bad[:random.IntN(len(bad))]
		}
		if err := os.WriteFile(file, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := open()
		if err != nil {
			if noticed++; !errors.As(err, new(*errs.DamagedError)) {
				t.Errorf("damage %d: %v", n, err)
			}
			continue
		}
		first, _ := s.Log.FirstIndex()
		last, _ := s.Log.LastIndex()
		if got := fmt.Sprint(first, last); got != "301 1500" && last > 0 { // an empty log is lost data; see detectDataLoss
			t.Errorf("damage %d: the log has entries %s", n, got)
		}
		s.Close()
	}
	if noticed < 50 {
		t.Errorf("only %d of 200 were noticed", noticed)
	}
}
