package localmesos

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAProgramThatIsStillOpenForWritingIsStartedLater(t *testing.T) {
	path := filepath.Join(t.TempDir(), "program")
	assert.NoError(t, os.WriteFile(path, []byte("#!/bin/sh\n"), 0o700))
	writer, err := os.OpenFile(path, os.O_WRONLY, 0)
	assert.NoError(t, err)
	attempts := 0
	cmd, err := startRetryingBusy(func() *exec.Cmd {
		attempts++
		if attempts == 2 {
			assert.NoError(t, writer.Close())
		}
		return exec.Command(path)
	})
	assert.NoError(t, err)
	assert.NoError(t, cmd.Wait())
}
