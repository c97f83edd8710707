package simdisk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
)

func TestOutcomesKeepSyncedDataAndAtMostOneUnsyncedName(t *testing.T) {
	d, err := New(t.TempDir(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	old, fresh := filepath.Join(d.Dir(), "old"), filepath.Join(d.Dir(), "new")
	changeErr := errors.Join(durable.WriteFile(old, []byte("synced"), 0o600), os.Remove(old), os.WriteFile(fresh, []byte("lost"), 0o600))
	outcomes, err := d.CrashStates()
	var got []map[string]string
	for i, files := range outcomes {
		got = append(got, make(map[string]string))
		for name, f := range files {
			got[i][name] = string(f.Data)
		}
	}
	if want := "[map[old:synced] map[new: old:synced] map[]]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s; errors: %v, %v", got, want, changeErr, err)
	}
}
