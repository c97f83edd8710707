package lint

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

const (
	raft    = "github.com/hashicorp/raft"
	bolt    = "github.com/hashicorp/raft-boltdb"
	mesos   = "github.com/mesos/mesos-go"
	looplab = "github.com/looplab/fsm"

	zookeeper = "github.com/go-zookeeper/zk"
)

// mesosTypes are the packages of mesos-go that contain only messages. Users of
// mesosutil need them.
var mesosTypes = []string{
	mesos + "/api/v1/lib",
	mesos + "/api/v1/lib/scheduler",
}

// doors lists the trees whose programs may import a large dependency; tests may
// import anything.
var doors = []struct {
	dependency string
	trees      []string
	why        string
}{
	{raft, []string{"raftstore", "internal/testcluster"}, "raftstore is the only door to the log"},
	{bolt, []string{"raftstore", "internal/testcluster"}, "raftstore is the only door to the log"},
	{looplab, []string{"fsm/lifecycle"}, "lifecycle.Machine makes it safe to use in apply"},
	{zookeeper, []string{"internal/zookeeper"}, "package zookeeper bounds the waits of the library and ends its goroutines"},
	{"github.com/anishathalye/porcupine", nil, "only tests should link it"},
	{"testing", []string{
		"internal/testcluster", "internal/test/diskfault", "internal/test/metricsdoc", "internal/test/testutil", "internal/test/sim",
		"cmd/ha-dispatcher/internal/cli/clitest", "raftstore/storetest", "raftstore/internal/clustertest",
	}, "only tests should link it"},
}

var listOurs = sync.OnceValues(func() ([]*Package, error) { return List(context.Background(), "./...") })

func ours(t *testing.T) []*Package {
	t.Helper()
	packages, err := listOurs()
	if err != nil {
		t.Fatal(err)
	}
	return packages
}

func TestOnlyListedPackagesImportLargeDependencies(t *testing.T) {
	for _, p := range ours(t) {
		for _, imported := range p.Imports {
			for _, door := range doors {
				if within(imported, door.dependency) && !Within(p.Short(), door.trees...) {
					t.Errorf("%s imports %s: %s", p.Short(), imported, door.why)
				}
			}
		}
	}
}

// within includes major versions (raft-boltdb/v2) and subpackages. But
// testing/fstest and similar packages are libraries without flags.
func within(imported, dependency string) bool {
	if dependency == "testing" {
		return imported == dependency
	}
	return Within(imported, dependency)
}

func TestLifecyclesNeedOnlyLooplab(t *testing.T) {
	for _, p := range ours(t) {
		for _, dependency := range p.Deps {
			host, _, _ := strings.Cut(dependency, "/")
			if p.Short() == "fsm/lifecycle" && strings.Contains(host, ".") && dependency != looplab {
				t.Errorf("%s depends on %s, want only the standard library and %s", p.Short(), dependency, looplab)
			}
		}
	}
}

func TestMesosGoIsWrapped(t *testing.T) {
	full := []string{"mesosutil", "internal/localmesos", "internal/test/realmesos"}
	none := []string{"fsm", "raftstore", "shuffle"}
	for _, p := range ours(t) {
		for _, imported := range p.Imports {
			switch {
			case !Within(imported, mesos), Within(p.Short(), full...):
			case Within(p.Short(), none...):
				t.Errorf("%s imports %s, but must not depend on Mesos", p.Short(), imported)
			case !slices.Contains(mesosTypes, imported):
				t.Errorf("%s imports %s: outside mesosutil, only its types are allowed, %q", p.Short(), imported, mesosTypes)
			}
		}
	}
}

func TestEveryPackageIsUsedOrACommand(t *testing.T) {
	imported := make(map[string]bool)
	packages := ours(t)
	for _, p := range packages {
		for _, path := range slices.Concat(p.Imports, p.TestImports, p.XTestImports) {
			if path != p.ImportPath {
				imported[path] = true
			}
		}
	}
	for _, p := range packages {
		internal := Within(p.Short(), "internal") && !Within(p.Short(), "internal/test/lint")
		hasTests := len(p.TestImports)+len(p.XTestImports) > 0
		if internal && p.Name != "main" && !imported[p.ImportPath] && !hasTests {
			t.Errorf("%s is neither imported nor tested by anything", p.Short())
		}
	}
}

// Users copy examples into their own modules, where internal packages are out of reach.
func TestExamplesImportNothingInternal(t *testing.T) {
	eachGoFile(t, func(path string, content []byte) {
		public := !slices.Contains(strings.Split(filepath.ToSlash(path), "/"), "internal")
		example := strings.HasPrefix(filepath.Base(path), "example_")
		if public && example && strings.Contains(string(content), `"`+Module+"/internal/") {
			t.Errorf("%s imports an internal package", path)
		}
	})
}
