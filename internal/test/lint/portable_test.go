package lint

import (
	"go/ast"
	"go/build"
	"go/token"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// linuxOnly matches paths, addresses and commands that compile for macOS, but do not work there.
var linuxOnly = regexp.MustCompile(`(^|[\s"'<=(])/(proc|sys|dev/shm|dev/full|bin/true|bin/false)\b` +
	`|\b127\.(0\.0\.([2-9]|\d\d+)|([1-9]\d*|0\.[1-9]\d*)\.)` +
	`|\b(setsid|sha256sum|nproc)\b|(^|[;&|] *)(timeout \d|flock -)|\b(base64 -w|stat -c|sed -i )|\bdate \+\S*%\d?N`)

// needLinux lists the trees and files that may contain such things anyway, with a reason.
var needLinux = map[string]string{
	"internal/test/bench":                             "make bench describes a Linux machine",
	"internal/test/realmesos":                         "the real Mesos is only built for Linux",
	"internal/test/e2e/plugin_data_test.go":           "it needs the real Mesos",
	"internal/test/e2e/harness_install_test.go":       "its callers need Linux or the real Mesos",
	"internal/test/e2e/harness_journal_test.go":       "it chooses the command by the system",
	"internal/testcluster/simulation/webhook_test.go": "its network is simulated",
	"internal/node/mesostls_test.go":                  "nothing must listen at the address",
	"internal/upload/fetch/resources.go":              "its script goes on without flock and /dev/shm",
	"raftstore/internal/build/build.go":               "it goes on without /proc",
	"internal/test/lint/portable_test.go":             "it names them",
}

func TestFilesForMacOSUseNothingThatOnlyLinuxHas(t *testing.T) {
	testutil.Slow(t)
	macOS := build.Default
	macOS.GOOS = "darwin"
	root := moduleRoot(t)
	eachGoFile(t, func(path string, content []byte) {
		for tree := range needLinux {
			if Within(path, tree) {
				return
			}
		}
		if built, err := macOS.MatchFile(filepath.Split(filepath.Join(root, path))); err == nil && !built {
			return
		}
		file := parsed(t, path, content)
		ast.Inspect(file, func(node ast.Node) bool {
			if literal, ok := node.(*ast.BasicLit); ok && literal.Kind == token.STRING {
				text, _ := strconv.Unquote(literal.Value)
				if found := linuxOnly.FindString(text); found != "" {
					t.Errorf("%s: %q does not work on macOS: use something else, or give the file a build constraint",
						positions.Position(literal.Pos()), found)
				}
			}
			return true
		})
	})
}

func TestLinuxOnlyFeaturesAreFound(t *testing.T) {
	for text, want := range map[string]bool{
		"/proc/%d/stat": true, "for f in /proc/*": true, "/bin/true": true, "127.0.0.2:80": true, "127.77.%d.%d": true,
		"date +%%s%%3N": true, "timeout 5 sleep 9": true, "setsid sleep 9": true,
		"/process": false, "$OUT/proc": false, "/usr/bin/true": false, "127.0.0.1:80": false, "127.0.0.0/8": false,
		"date +%s": false, "--timeout 5s": false,
	} {
		if got := linuxOnly.MatchString(text); got != want {
			t.Errorf("%q: %v, want %v", text, got, want)
		}
	}
}
