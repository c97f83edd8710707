package raftstore

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// The files replicated*.go are the typed layer. They may use the core, but the core reaches them only through stateMachine.
func TestTheCoreDoesNotNameItsUsers(t *testing.T) {
	usersPackages := []string{"typed", "sender", "inside", "commandset"}
	extensions := []string{"CommandChecker", "Deterministic", "GrowthChecker", "Recoverer", "RestorePreparer", "Stamper", "Versioner"}
	inTypedLayer := func(file string) bool { return strings.HasPrefix(file, "replicated") }

	fset := token.NewFileSet()
	names, err := filepath.Glob("*.go")
	assert.NoError(t, err)
	var files []*ast.File
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
		assert.NoError(t, err)
		files = append(files, file)
		for _, spec := range file.Imports {
			if !inTypedLayer(name) && slices.Contains(usersPackages, path.Base(strings.Trim(spec.Path.Value, `"`))) {
				t.Errorf("%s belongs to the core, but imports %s", name, spec.Path.Value)
			}
		}
	}

	// Without an importer, the check reports errors, but it still resolves the package's own names.
	info := types.Info{Uses: map[*ast.Ident]types.Object{}}
	_, _ = (&types.Config{Error: func(error) {}}).Check("raftstore", fset, files, &info)
	usesOfTheCore := 0
	for use, object := range info.Uses {
		at, declaredIn := fset.Position(use.Pos()), fset.Position(object.Pos()).Filename
		switch name := object.Name(); {
		case inTypedLayer(at.Filename):
			if declaredIn == "store.go" {
				usesOfTheCore++
			}
		case at.Filename == "config.go" && (name == "Conversion" || name == "Setup"): // Config only carries them
		case inTypedLayer(declaredIn):
			t.Errorf("%v: the core uses %s from %s; go through stateMachine", at, name, declaredIn)
		case declaredIn == "machine.go" && slices.Contains(extensions, name) && !strings.HasPrefix(at.Filename, "state_machine"):
			t.Errorf("%v: only plainMachine may look for the extension %s", at, name)
		}
	}
	assert.Equal(t, "whether the test has found the typed layer's uses of Store", usesOfTheCore > 0, true)
}
