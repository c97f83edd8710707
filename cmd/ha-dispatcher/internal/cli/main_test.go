package cli

import (
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestMain(m *testing.M) {
	os.Setenv("XDG_CONFIG_HOME", "/nonexistent") // not the clusters of whoever runs the tests
	os.Setenv("HOME", "/nonexistent")            // for macOS
	goleak.VerifyTestMain(m, testutil.IgnoreClosing)
}
