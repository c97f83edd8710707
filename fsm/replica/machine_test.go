package replica

import (
	"bytes"
	"errors"
	"testing"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestAForeignArchiveReplacesOnlyAnEmptyState(t *testing.T) {
	state := func(framework string, drivers int) *fsm.State {
		s := fsm.New()
		apply := func(n fsmpb.Number, body proto.Message) {
			data, err := fsm.Encode(n, fsm.Stamp{TimeMs: 1_700_000_000_000, RequestID: fsm.RequestID(uuid.New())}, body)
			if err != nil {
				t.Fatal(err)
			}
			r, err := fsmpb.DecodeResult(s.Apply(s.Index()+1, data))
			if err == nil {
				err = fsm.ResultError(r)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: framework})
		for range drivers {
			apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "driver-", Name: "job", Cores: 1, MemMib: 1024})
		}
		return s
	}
	var archive bytes.Buffer
	if _, err := state("fw-a", 2).View().WriteTo(&archive); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		now  *fsm.State
		from string // the archive's cluster
		want error
	}{
		"of this cluster":                            {state("fw-b", 1), "here", nil},
		"of another one into an empty one":           {state("fw-b", 0), "there", nil},
		"of another one":                             {state("fw-b", 1), "there", raftstore.ErrWrongCluster},
		"of a cluster without an id":                 {state("fw-b", 1), "", raftstore.ErrWrongCluster},
		"of the cluster that this one was made from": {state("fw-a", 1), "there", nil},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Machine{State: c.now}.PrepareRestore(raftstore.ArchiveMeta{Cluster: c.from}, "here", bytes.NewReader(archive.Bytes()))
			if !errors.Is(err, c.want) {
				t.Fatalf("got %v, want %v", err, c.want)
			}
			if err == nil && got.(*fsm.View).Len() != 2 {
				t.Errorf("%d drivers, want 2", got.(*fsm.View).Len())
			}
		})
	}
	_, err := Machine{State: fsm.New()}.PrepareRestore(raftstore.ArchiveMeta{}, "", bytes.NewReader(archive.Bytes()[:archive.Len()-1]))
	if !errors.Is(err, fsm.ErrSnapshot) {
		t.Errorf("a truncated archive: %v, want ErrSnapshot", err)
	}
}
