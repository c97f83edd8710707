package released

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAReplayFailsOnlyIfAScriptCouldNotice(t *testing.T) {
	for name, c := range map[string]struct{ release, today, complaint string }{
		"wider columns":      {`printf 'A  B\n\n1  2'`, `printf 'A    B\n\n1    2'`, ""},
		"another time":       {`echo 2026-12-01T10:00:00.5Z`, `echo 2031-01-02T03:04:05Z`, ""},
		"a new warning":      {`true`, `echo careful >&2`, ""},
		"a new field":        {`echo '[{"a":1}]'`, `echo '[{"b":2,"a":1}]'`, ""},
		"a new column":       {`echo 'A  B'`, `echo 'A  B  C'`, "A  B  C"},
		"another format":     {`echo 2026-12-01 10:00:00`, `echo 2026-12-01T10:00:00`, "DDThh"},
		"another driver":     {`echo driver-20261201100000-0001`, `echo driver-20261201100000-0002`, "-0002"},
		"another exit code":  {`echo {}; false`, `echo {}; (exit 2)`, "[exit 2]"},
		"a missing field":    {`echo '{"a":{"b":null}}'`, `echo '{"a":{}}'`, ".a.b is missing"},
		"another type":       {`echo '{"index":1}'`, `echo '{"index":"1"}'`, `got "0", want 0`},
		"another element":    {`echo '[1]'`, `echo '[1,2]'`, "got [1,2], want [1]"},
		"JSON on more lines": {`echo '[1]'`, `printf '[\n1]'`, "want:\n[1]"},
		"an early end":       {`true`, `exit`, "did not end"},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "script.txt")
			if err := os.WriteFile(path, []byte("$ eval \"$PROGRAM\"\n\n# The end\n$ true\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			read := func() *Script {
				s, err := readScript(path)
				if err != nil {
					t.Fatal(err)
				}
				return s
			}
			if err := read().Record(t.Context(), append(os.Environ(), "PROGRAM="+c.release)); err != nil {
				t.Fatal(err)
			}
			err := read().Replay(t.Context(), append(os.Environ(), "PROGRAM="+c.today))
			if (err == nil) != (c.complaint == "") || err != nil && !strings.Contains(err.Error(), c.complaint) {
				t.Errorf("got %v, want %q", err, c.complaint)
			}
		})
	}
}
