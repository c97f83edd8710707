package storetest_test

import (
	"bytes"
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/protovalue"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type (
	itemV1 struct{ Hidden bool }
	itemV2 struct {
		Hidden bool
		Price  int64
	}
	itemV3 struct {
		Listed bool
		Price  int64
	}
	catalog[T any] struct{ Items []T }
)

// wantVerdict checks a release with these kinds, and matches its failure or its rollback.
func wantVerdict[T any](t *testing.T, file string, cfg raftstore.Config, kinds, pattern string) {
	t.Helper()
	var all raftstore.Kinds[catalog[T]]
	for name := range strings.FieldsSeq(kinds) {
		raftstore.Register(&all, name, func(_ *catalog[T], items []T) ([]T, error) { return items, nil })
	}
	test := &theater{T: t}
	verdict := storetest.CheckTypes(test, file, cfg, all.Apply).String()
	if got := *cmp.Or(test.failure.Load(), &verdict); !regexp.MustCompile("(?s)" + pattern).MatchString(got) {
		t.Errorf("got %q, want %q", got, pattern)
	}
}

func TestTypesAreCheckedAgainstEveryRelease(t *testing.T) {
	file := filepath.Join(t.TempDir(), "testdata", "types.json")
	var cfg raftstore.Config
	wantVerdict[itemV1](t, file, cfg, "add", `^a rollback is possible$`)
	cfg.Version = 2
	for range 2 {
		wantVerdict[itemV2](t, file, cfg, "add put", `is possible.*Items\[\*\].Price must stay unused.*put must stay unused.*last node`)
	}
	wantVerdict[itemV2](t, file, cfg, "add", `release 2: command put is not registered`)
	wantVerdict[itemV2](t, file, raftstore.Config{}, "add put", `Config.Version was 2`)
	wantVerdict[struct{ Hidden, Price int32 }](t, file, cfg, "add put", `state.Items\[\*\].Price is stored as int64, which may not fit int32`)
	wantVerdict[itemV3](t, file, cfg, "add put", `state.Items\[\*\].Hidden has no field.*raftstore.Convert.*result add`)

	cfg.Conversions = []raftstore.Conversion{raftstore.Convert(func(old itemV2) itemV3 { return itemV3{!old.Hidden, old.Price} })}
	wantVerdict[itemV2](t, file, cfg, "add put", `Conversions\[0\] returns`)
	wantVerdict[itemV3](t, file, cfg, "add put", `^a rollback is not possible.*Listed`)
	cfg.Conversions = nil
	wantVerdict[itemV3](t, file, cfg, "add put", `release 2: .*Hidden`)
	if data, err := os.ReadFile(file); err != nil || bytes.Count(data, []byte(`"release"`)) != 3 {
		t.Errorf("the file has %s (%v), want three releases", data, err)
	}
}

func TestOldDataMustBeReadAsThePreviousReleaseReadsIt(t *testing.T) {
	file := filepath.Join(t.TempDir(), "types.json")
	var plain raftstore.Config
	pricing := raftstore.Config{Conversions: []raftstore.Conversion{raftstore.Convert(func(itemV1) itemV2 { return itemV2{Price: 1} })}}
	wantVerdict[itemV1](t, file, plain, "add", `is possible`)
	wantVerdict[itemV2](t, file, pricing, "add", `not possible.*is converted`)
	wantVerdict[itemV2](t, file, plain, "add", `release 1: state.Items\[\*\] was converted by a later release`)

	file += "2"
	wantVerdict[itemV1](t, file, plain, "add", `is possible`)
	wantVerdict[struct{ Hidden raftstore.Dropped }](t, file, plain, "add", `is possible.*Hidden is no longer stored`)
	wantVerdict[itemV1](t, file, plain, "add", `Hidden was dropped by a later release`)
}

func TestProtobufMessagesAreToldApart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "types.json")
	wantVerdict[protovalue.Message[*wrapperspb.StringValue]](t, file, raftstore.Config{}, "add", `is possible`)
	wantVerdict[protovalue.Message[*wrapperspb.Int64Value]](t, file, raftstore.Config{}, "add", `StringValue.*may not fit`)
}

func TestADamagedFileOfTypesIsNotReplaced(t *testing.T) {
	file := filepath.Join(t.TempDir(), "types.json")
	for _, content := range []string{"<<<<<<< HEAD\n", `[{"description": 1}, {"description": {}}]`} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		wantVerdict[itemV1](t, file, raftstore.Config{}, "add", `restore that file`)
	}
}
