package lint

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A layer may depend on itself and on those before it. docs/architecture.md draws them.
type layer int

const (
	standalone layer = iota // imports nothing from this module
	base
	library
	shared
	features
	programs
	tests
)

// trees lists the trees of each layer. The smallest matching tree applies.
var trees = map[layer][]string{
	standalone: {"dispatcher/rest/api", "internal/fsmpb", "internal/importapi", "internal/schedule", "internal/specpb"},
	base: {
		"internal/certs", "internal/commandset", "internal/console", "internal/durable", "internal/frameworkid", "internal/httpclient",
		"internal/httplimit", "internal/logging", "internal/mesossize", "internal/namedrun", "internal/netutil", "internal/redact",
		"internal/refusal", "internal/retry", "internal/secret", "internal/shufflewire", "internal/sparkconf", "internal/statemachine",
		"internal/syncutil", "internal/taskfault", "internal/textfile", "internal/units", "internal/upload/uploadref", "internal/wording",
	},
	library: {"fsm", "mesosutil", "raftstore", "internal/mesosapi"},
	shared: {
		"internal/agenthealth", "internal/framework", "internal/launch", "internal/planner", "internal/propose", "internal/query",
		"internal/spark", "internal/taskuser", "internal/upload",
	},
	features: {"backend", "dispatcher", "shuffle", "internal/apphost", "internal/dispatcher", "internal/rest", "internal/ui"},
	programs: {
		"cmd/ha-dispatcher", "dispatcher/node", "examples", "raftstore/operator", "internal/devcluster", "internal/loadgen",
		"internal/localmesos", "internal/node", "internal/nodeadmin", "internal/zookeeper",
	},
	tests: {
		"backend/backendtest", "cmd/ha-dispatcher/internal/cli/clitest", "dispatcher/node/nodetest", "mesosutil/mesostest",
		"raftstore/internal/clustertest", "raftstore/storetest", "internal/test", "internal/testcluster",
	},
}

// layers is the inverse of trees.
var layers = func() map[string]layer {
	inverse := make(map[string]layer)
	for l, list := range trees {
		for _, tree := range list {
			inverse[tree] = l
		}
	}
	return inverse
}()

// belowFeatures returns the trees of the library and the shared layer, and these.
func belowFeatures(others ...string) []string {
	return slices.Concat(trees[library], trees[shared], others)
}

// narrower lists trees that may depend on less than their layer allows: on themselves, the base, the standalone
// packages and these trees. The smallest matching tree applies.
var narrower = map[string][]string{
	"fsm":                {},
	"fsm/lifecycle":      {},
	"fsm/replica":        {"fsm", "raftstore"},
	"raftstore":          {},
	"raftstore/operator": {"raftstore", "internal/nodeadmin"},
	"mesosutil":          {"internal/mesosapi"},
	"internal/mesosapi":  {"mesosutil"},

	"internal/framework":     trees[library],
	"internal/planner":       {"fsm", "mesosutil", "internal/mesosapi", "internal/agenthealth"},
	"internal/planner/board": belowFeatures(),
	"internal/query":         {"fsm", "mesosutil", "internal/mesosapi", "internal/agenthealth", "internal/upload/fetch"},
	"internal/spark":         {"mesosutil"},
	"internal/upload/fetch":  {"mesosutil"},

	"backend":             belowFeatures(),
	"dispatcher":          belowFeatures(),
	"shuffle":             {},
	"internal/apphost":    belowFeatures("backend"),
	"internal/dispatcher": belowFeatures(),
	"internal/rest":       belowFeatures("internal/dispatcher"),
	"internal/ui":         belowFeatures("internal/dispatcher"),

	"dispatcher/node":     belowFeatures("dispatcher", "backend", "shuffle", "internal"),
	"examples":            belowFeatures("backend"),
	"internal/localmesos": {},
	"internal/nodeadmin":  {"raftstore"},

	"backend/backendtest":            belowFeatures("backend", "internal"),
	"dispatcher/node/nodetest":       belowFeatures("dispatcher", "backend", "shuffle", "internal"),
	"mesosutil/mesostest":            {"raftstore", "mesosutil", "internal/localmesos", "internal/test/sim"},
	"raftstore/internal/clustertest": {"raftstore", "internal/test"},
	"raftstore/storetest":            {"raftstore", "internal/test/sim"},
}

// smallest returns the smallest of the trees that contains a package, or "".
func smallest[V any](trees map[string]V, short string) (tree string) {
	for t := range trees {
		if Within(short, t) && len(t) > len(tree) {
			tree = t
		}
	}
	return tree
}

func layerOf(short string) layer { return layers[smallest(layers, short)] }

func TestEveryPackageIsInALayer(t *testing.T) {
	for _, p := range ours(t) {
		if smallest(layers, p.Short()) == "" {
			t.Errorf("%s is in no layer: add it to trees, and to the tree in docs/architecture.md", p.Short())
		}
	}
}

func TestPackagesImportOnlyLowerLayers(t *testing.T) {
	for _, p := range ours(t) {
		own, tree := layerOf(p.Short()), smallest(narrower, p.Short())
		for _, dependency := range p.Deps {
			short, isOurs := strings.CutPrefix(dependency, Module+"/")
			switch {
			case !isOurs:
			case own == standalone || layerOf(short) > own:
				t.Errorf("%s depends on %s, which is in a higher layer", p.Short(), short)
			case tree != "" && layerOf(short) > base && !Within(short, tree) && !Within(short, narrower[tree]...):
				t.Errorf("%s depends on %s: beyond the base, %s may use only %q", p.Short(), short, tree, narrower[tree])
			}
		}
	}
}

// Code that only one top-level package and its tests use belongs in that package's own internal folder.
func TestTheRootInternalFolderHoldsOnlySharedCode(t *testing.T) {
	users := make(map[string][]string) // top-level folders, by package
	for _, p := range ours(t) {
		top, _, _ := strings.Cut(p.Short(), "/")
		for _, path := range slices.Concat(p.Imports, p.TestImports, p.XTestImports) {
			if path != p.ImportPath && !slices.Contains(users[path], top) {
				users[path] = append(users[path], top)
			}
		}
	}
	for _, p := range ours(t) {
		tops := users[p.ImportPath]
		if Within(p.Short(), "internal") && layerOf(p.Short()) != tests && len(tops) == 1 && tops[0] != "internal" {
			t.Errorf("only %s uses %s: move it to that package's internal folder", tops[0], p.Short())
		}
	}
}

func TestTheDrawnTreeNamesEveryInternalFolder(t *testing.T) {
	root := moduleRoot(t)
	page, err := os.ReadFile(filepath.Join(root, "docs", "architecture.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, tree, _ := strings.Cut(string(page), "```")
	tree, _, _ = strings.Cut(tree, "```")
	words := strings.FieldsFunc(tree, func(r rune) bool { return strings.ContainsRune(" ,/()\n", r) })
	for _, dir := range []string{"cmd/ha-dispatcher/internal", "internal"} {
		entries, err := os.ReadDir(filepath.Join(root, dir))
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if layerOf(dir+"/"+e.Name()) != tests && !slices.Contains(words, e.Name()) {
				t.Errorf("the tree in docs/architecture.md does not show %s/%s", dir, e.Name())
			}
		}
	}
}
