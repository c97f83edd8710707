package jobs

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestATerminalShowsTheProgressOfAnUpload(t *testing.T) {
	var out strings.Builder
	m := UploadMeter{out: &out, terminal: true}
	m.Show(client.UploadProgress{Path: "d/a\n", Size: 4 << 20, Sent: 1 << 20})
	m.Show(client.UploadProgress{Path: "d/a\n", Size: 4 << 20, Stored: true})
	m.Clear()
	assert.Equal(t, "output", out.String(), "uploading a\\n: 25% of 4 MiB\r\x1b[Kuploaded d/a\\n (4 MiB)\n")
}
