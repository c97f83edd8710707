package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/dev/devcluster"
)

// A driver writes text that is not UTF-8, fails, and starts again. Whoever reads its output gets
// every byte, from any node. Whoever follows it misses nothing, although the leader dies.
func TestLogsAreExactOnEachMesos(t *testing.T) {
	t.Parallel()
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		c := start(t, opts)
		leader := c.ready(t)
		text := strings.Repeat("na\xefve caf\xe9 \x00\xff\n", 20_000) // several pages
		file := func(name string) string { return filepath.Join(c.dir, name) }
		for name, content := range map[string]string{
			"text": text,
			"job":  "cd " + c.dir + "; cat text; until [ -e go ]; do sleep 0.1; done; mkdir failed && exit 1; true",
		} {
			if err := os.WriteFile(file(name), []byte(content), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		id := strings.TrimSpace(c.shell(t, `ha-dispatcher submit --supervise --command "sh $PWD/job"`, true))
		ended := make(chan error)
		go func() {
			_, err := c.operate(t.Context(), binary(t), "ha-dispatcher logs -f "+id+" > followed")
			ended <- err
		}()
		followed := func() string {
			raw, _ := os.ReadFile(file("followed"))
			return string(raw)
		}
		eventually(t, "the first attempt's output", func() string {
			if !strings.Contains(followed(), text) {
				return "some of it is missing"
			}
			return ""
		})
		if err := c.Kill(leader); err != nil {
			t.Fatal(err)
		}
		touch(t, file("go"))
		if err := <-ended; err != nil {
			t.Error("logs -f ended with", err)
		}
		if n := strings.Count(followed(), text); n != 2 {
			t.Errorf("the output of %d attempts is complete, not of 2", n)
		}
		c.restart(t, leader)
		c.ready(t)
		for _, n := range c.Info().Nodes {
			for server, attempt := range map[string]string{n.REST: "1", n.WebUI: "2"} { // the pages read it from their own port
				if out := c.shell(t, "ha-dispatcher logs --server "+server+" --attempt "+attempt+" "+id, true); !strings.Contains(out, text) {
					t.Errorf("attempt %s at %s: %d bytes", attempt, server, len(out))
				}
			}
		}
		c.shell(t, `[ "$(ha-dispatcher logs -n 2 `+id+` | wc -l)" -eq 2 ]; ha-dispatcher logs --stderr `+id, true)
	})
}
