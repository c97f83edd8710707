package diskfault

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnlySyncedWritesSurviveAPowerLoss(t *testing.T) {
	if !RequireOwnProcess(t) {
		return
	}
	dir := t.TempDir()
	disk := Watch(t, dir)
	f, err := os.Create(filepath.Join(dir, "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, step := range []struct {
		data        string
		write, sync Fault
	}{{"aaaaaa", Works, Works}, {"bbbb", Works, Fails}, {"cccc", Tears, Works}, {"dddd", Fails, Works}} {
		disk.Plan(step.write, step.sync)
		_, writeErr := f.WriteAt([]byte(step.data), 0)
		if syncErr := f.Sync(); (writeErr == nil) != (step.write == Works) || (syncErr == nil) != (step.sync == Works) {
			t.Errorf("the write returned %v and the sync %v, want %+v", writeErr, syncErr, step)
		}
	}
	for _, want := range []string{"ccbbaa", "ccaaaa"} {
		if got, _ := os.ReadFile(f.Name()); string(got) != want {
			t.Errorf("the file has %q, want %q", got, want)
		}
		if err := disk.LosePower(); err != nil {
			t.Fatal(err)
		}
	}
}
