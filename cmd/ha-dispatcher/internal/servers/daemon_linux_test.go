package servers

import (
	"os"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestCoreDumpsAreOffForPipesToo(t *testing.T) {
	var before, after syscall.Rlimit
	assert.NoError(t, syscall.Getrlimit(syscall.RLIMIT_CORE, &before))
	disableCoreDumps()
	assert.NoError(t, syscall.Getrlimit(syscall.RLIMIT_CORE, &after))
	if before.Max > 0 && after.Cur != 1 {
		t.Errorf("the limit is %d, want 1", after.Cur)
	}
	if filter, err := os.ReadFile("/proc/self/coredump_filter"); err == nil && string(filter) != "00000000\n" {
		t.Errorf("the filter is %q, want 0", filter)
	}
}
