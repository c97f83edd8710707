package testutil_test

import (
	"os/exec"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestALineStaysWholeWhileTheOtherStreamIsWritten(t *testing.T) {
	got, err := testutil.CombinedOutput(exec.Command("sh", "-c", "printf sum; printf stopping >&2; echo ' 3160'"))
	if want := "stopping\nsum 3160\n"; err != nil || got != want {
		t.Errorf("Output = %q, %v; want %q", got, err, want)
	}
}
