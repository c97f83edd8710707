package e2e_test

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// killAfterBytes returns an address that leads one connection to node i, and kills that node after n bytes.
func (c *cluster) killAfterBytes(t *testing.T, i int, n int64) (addr string, killed <-chan error) {
	listener, node := assert.Must(net.Listen("tcp", "127.0.0.1:0")), address(c.rest(i))
	t.Cleanup(func() { listener.Close() })
	relay := func() error {
		from, err := listener.Accept()
		if listener.Close(); err != nil {
			return err
		}
		defer from.Close()
		to, err := net.Dial("tcp", node)
		if err != nil {
			return err
		}
		defer to.Close()
		go func() { _, _ = io.Copy(from, to) }()
		if _, err := io.CopyN(to, from, n); err != nil {
			t.Logf("the client left early, perhaps because of an election: %v", err)
		}
		return c.Kill(i)
	}
	done := make(chan error, 1)
	go func() { done <- relay() }()
	return listener.Addr().String(), done
}

func TestSubmitSurvivesTheDeathOfTheNodeThatItUploadsTo(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	data := make([]byte, 8<<20)
	assert.NoError(t, os.WriteFile(filepath.Join(c.dir, "data"), data, 0o600))
	first, killed := c.killAfterBytes(t, c.ready(t), 4<<20)
	const job = " --upload --files data --command true"
	if out := c.shell(t, "ha-dispatcher submit --server "+first+",$HA_DISPATCHER_SERVERS"+job, true); !strings.Contains(out, "uploaded data (8 MiB)") {
		t.Errorf("want the file to be uploaded, got:\n%s", out)
	}
	assert.NoError(t, <-killed)
	if copies := assert.Must(filepath.Glob(fmt.Sprintf("%s/*/files/%x*", c.dir, sha256.Sum256(data)))); len(copies) != 2 {
		t.Errorf("got the copies %v, want one on each of the other nodes", copies)
	}
	out := c.shell(t, "ha-dispatcher schedule set s --cron @daily --"+job+
		"\nha-dispatcher schedule export | ha-dispatcher schedule apply -", true)
	if strings.Contains(out, "uploaded") || !strings.Contains(out, "s is unchanged") {
		t.Errorf("want a schedule to reuse the file, and its export to change nothing, got:\n%s", out)
	}
	assert.NoError(t, os.Truncate(filepath.Join(c.dir, "data"), 1<<40)) // sparse, and too large to hash in time
	out = c.shell(t, "ha-dispatcher submit"+job, false)
	if !strings.Contains(out, "cannot upload data") || !strings.Contains(out, "allows 1 GiB") {
		t.Errorf("want a refusal that names the file and the limit, got:\n%s", out)
	}
	assert.NoError(t, os.Remove(filepath.Join(c.dir, "data")))
}
