package servers

import (
	"os"
	"testing"

	"github.com/spf13/cobra"
	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestMain(m *testing.M) {
	os.Setenv("XDG_CONFIG_HOME", "/nonexistent") // not the clusters of whoever runs the tests
	os.Setenv("HOME", "/nonexistent")            // for macOS
	goleak.VerifyTestMain(m, testutil.IgnoreClosing)
}

func newRoot() *cobra.Command { return clitest.NewRoot(Commands()) }

func command(t *testing.T, args ...string) (code int, output string) {
	t.Helper()
	return clitest.Capture(t, newRoot, args...)
}
