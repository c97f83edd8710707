package fetch

import (
	"os"
	"path/filepath"
	"testing"
)

// prepareOne is the start of a task that has one resource, and its sandbox in a directory of that name.
func prepareOne(sandbox string) string {
	return "mkdir " + sandbox + "; echo found > " + sandbox + "/a; " + Prepare(`"$PWD"/`+sandbox, nil, Files{{"a", "hash", true}})
}

func TestLinksInASharedDirectory(t *testing.T) {
	another := "(" + prepareOne("another") + "); "
	const exists = `[ -d "$links" ] && echo kept || echo deleted`
	for name, tc := range map[string]struct{ command, want string }{
		"other users cannot add to the class path": {
			"umask 0; " + prepareOne("own") + `stat -c %a "$SPARK_DIST_CLASSPATH"`, "755",
		},
		"systemd-tmpfiles sees that they are in use": {
			prepareOne("own") + `flock -n "$SPARK_DIST_CLASSPATH/.." true || echo locked`, "locked",
		},
		"a live task keeps them, even if others cannot see its sandbox": {
			prepareOne("own") + "links=$SPARK_DIST_CLASSPATH; rm -r own; " + another + exists, "kept",
		},
		"they don't outlast their agent": {
			"links=$(" + prepareOne("own") + `echo "$SPARK_DIST_CLASSPATH"); rm -r own; ` + another + exists, "deleted",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := shell(t, t.TempDir(), tc.command, nil); len(got) != 1 || got[0] != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}

func TestAFileIsFoundOnceWithoutRoomInTheTemporaryDirectories(t *testing.T) {
	dir := t.TempDir()
	const full = "#!/bin/sh\nfor last; do :; done\ncase $last in /var/tmp/* | /tmp/.spark*) exit 1; esac\nexec /bin/ln \"$@\"\n"
	if err := os.WriteFile(filepath.Join(dir, "ln"), []byte(full), 0o755); err != nil {
		t.Fatal(err)
	}
	got := shell(t, dir, `PATH=$PWD:$PATH; `+prepareOne("own")+`echo $(cat "$SPARK_DIST_CLASSPATH/a"; find own -name a)`, nil)
	if len(got) != 1 || got[0] != "found own/a" {
		t.Errorf("got %q, want the file on the class path, and once in the sandbox", got)
	}
}
