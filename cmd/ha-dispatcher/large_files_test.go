package main

import (
	"os"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

func TestAHugeFileIsRefusedWithTheLimit(t *testing.T) {
	clearConnection(t)
	huge := clitest.File(t, "huge", "")
	assert.NoError(t, os.Truncate(huge, textfile.MaxSize+1))
	server := " --server " + clitest.StartFakeNode(t)
	for _, line := range []string{"serve --config", "schedule apply" + server, "list" + server + " --token-file", "list" + server + " --ca"} {
		_, out := command(t, append(strings.Fields(line), huge)...)
		assert.Contains(t, out, huge, "larger than the limit of 256 MiB")
	}
}
