package lint

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

const maxLines = 900

// longFiles are exempt from maxLines, with a reason.
var longFiles = map[string]string{}

var generated = regexp.MustCompile(`(?m)^// Code generated .* DO NOT EDIT\.$`)

// skipAllowed matches the functions that may skip a test: those that decide,
// based on HA_DISPATCHER_REQUIRE, whether a fixture may be missing.
var skipAllowed = regexp.MustCompile(`^[Rr]equire`)

func moduleRoot(t *testing.T) string {
	t.Helper()
	root, err := fixture.ModuleRoot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// eachGoFile visits the Go files of this module, with their paths relative to
// its root.
func eachGoFile(t *testing.T, visit func(path string, content []byte)) {
	t.Helper()
	root := moduleRoot(t)
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := entry.Name()
		if entry.IsDir() {
			if path != root && (strings.HasPrefix(name, ".") || name == "bin" || name == "testdata") {
				return filepath.SkipDir
			}
			return nil
		}
		if filepath.Ext(name) != ".go" {
			return nil
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		short, err := filepath.Rel(root, path)
		visit(short, content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

var (
	positions = token.NewFileSet()
	syntax    sync.Map // *ast.File by path, because several tests read every file
)

// parsed returns the syntax tree of a file that eachGoFile has visited.
func parsed(t *testing.T, path string, content []byte) *ast.File {
	t.Helper()
	if file, found := syntax.Load(path); found {
		return file.(*ast.File)
	}
	file, err := parser.ParseFile(positions, path, content, parser.SkipObjectResolution)
	assert.NoError(t, err)
	syntax.Store(path, file)
	return file
}

func TestFilesAreShort(t *testing.T) {
	seen := make(map[string]bool)
	eachGoFile(t, func(path string, content []byte) {
		lines := bytes.Count(content, []byte("\n"))
		if strings.HasSuffix(path, "_test.go") || generated.Match(content) || lines <= maxLines {
			return
		}
		if seen[path] = true; longFiles[path] == "" {
			t.Errorf("%s has %d lines, more than %d: split it by purpose, or add a reason to longFiles", path, lines, maxLines)
		}
	})
	for path := range longFiles {
		if !seen[path] {
			t.Errorf("%s is in longFiles but not long", path)
		}
	}
}

func TestOnlyRequireSkips(t *testing.T) {
	eachGoFile(t, func(path string, content []byte) {
		file := parsed(t, path, content)
		for _, declaration := range file.Decls {
			function, ok := declaration.(*ast.FuncDecl)
			if !ok || skipAllowed.MatchString(function.Name.Name) || Within(path, "internal/test/testutil") {
				continue
			}
			ast.Inspect(function, func(node ast.Node) bool {
				if call, ok := node.(*ast.CallExpr); ok && isSkip(call) {
					t.Errorf("%s: %s skips a test: only a Require function may do that, and it must fail if HA_DISPATCHER_REQUIRE demands the fixture",
						path, function.Name.Name)
				}
				return true
			})
		}
	})
}

func isSkip(call *ast.CallExpr) bool {
	selector, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	receiver, ok := selector.X.(*ast.Ident)
	if !ok {
		return false
	}
	switch selector.Sel.Name {
	case "Skip", "Skipf", "SkipNow":
		switch receiver.Name {
		case "t", "b", "f", "tb":
			return true
		}
	case "Short":
		return receiver.Name == "testing"
	}
	return false
}

func TestVersionsStayPinned(t *testing.T) {
	for _, pin := range []struct{ file, want, why string }{
		{"go.mod", "github.com/hashicorp/go-metrics v0.5.4",
			"v0.7.0 and later have no compat package, which raft v1.7.3 and raft-boltdb import"},
		{"go.mod", "github.com/gogo/protobuf v1.3.2", "mesos-go alone would select 1.1.1, see CVE-2021-3121"},
		{"tools/go.mod", "github.com/golangci/golangci-lint/v2 v2.", "the linter is pinned"},
		{"tools/release/go.mod", "github.com/goreleaser/nfpm/v2 v2.48.0", "the packager is pinned"},
		{".ci/run", "make test", "CI runs what everyone can run"},
	} {
		content, err := os.ReadFile(filepath.Join(moduleRoot(t), pin.file))
		if err != nil {
			t.Error(err)
		} else if !bytes.Contains(content, []byte(pin.want)) {
			t.Errorf("%s lacks %q: %s", pin.file, pin.want, pin.why)
		}
	}
}

// encoding/json differs between versions of Go, so the tests of stored values must run with the one that releases are built with.
func TestCIRunsTheGoOfReleases(t *testing.T) {
	versionIn := func(file, before string) string {
		content := assert.Must(os.ReadFile(filepath.Join(moduleRoot(t), file)))
		match := regexp.MustCompile(before + `(1\.\d+)`).FindSubmatch(content)
		if match == nil {
			t.Fatalf("%s: got no version of Go, want one after %q", file, before)
		}
		return string(match[1])
	}
	release := versionIn("Makefile", `\nRELEASE_GO +\?= go`)
	assert.Equal(t, "the Go of go.mod", versionIn("go.mod", `\ngo `), release)
	assert.Equal(t, "the Go of the workflow", versionIn(".github/workflows/ci.yml", `image: golang:`), release)
}

func TestNoModuleIsReplaced(t *testing.T) {
	content, err := os.ReadFile(filepath.Join(moduleRoot(t), "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	if regexp.MustCompile(`(?m)^\s*replace\b`).Match(content) {
		t.Error("go.mod replaces a module: importers of this library would not get the replacement")
	}
}

// Figures are measured once, by `make bench`.
func TestReadmeQuotesMeasuredFigures(t *testing.T) {
	read := func(name string) string {
		content, err := os.ReadFile(filepath.Join(moduleRoot(t), name))
		if err != nil {
			t.Fatal(err)
		}
		return strings.ReplaceAll(string(content), ",", "")
	}
	number := regexp.MustCompile(`\d+(\.\d+)?`)
	_, figures, _ := strings.Cut(read("README.md"), "## Performance\n\n")
	figures, _, _ = strings.Cut(figures, "\n\n")
	quoted, measured := number.FindAllString(figures, -1), number.FindAllString(read("docs/performance.md"), -1)
	if len(quoted) == 0 {
		t.Error("README.md has no figures")
	}
	for _, n := range quoted {
		if !slices.Contains(measured, n) {
			t.Errorf("README.md quotes %s, which is not in docs/performance.md", n)
		}
	}
}
