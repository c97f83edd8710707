package lint

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// Module is the path of this module.
const Module = "github.com/ha-dispatcher/ha-dispatcher"

// Package holds the fields of a package that [List] requests from go list.
type Package struct {
	ImportPath, Dir, Export, Name string
	GoFiles                       []string
	Imports, Deps                 []string
	TestImports, XTestImports     []string
	Module                        *struct{ Path, Version string }
	Error                         *struct{ Err string }
}

// Short returns the import path relative to the module, "." for the root.
func (p *Package) Short() string {
	if p.ImportPath == Module {
		return "."
	}
	return strings.TrimPrefix(p.ImportPath, Module+"/")
}

// List runs go list -json with these arguments in the root of the module.
func List(ctx context.Context, args ...string) ([]*Package, error) {
	root, err := fixture.ModuleRoot(ctx)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, "go", append([]string{"list", "-e",
		"-json=ImportPath,Dir,Export,Name,GoFiles,Imports,Deps,TestImports,XTestImports,Module,Error"}, args...)...)
	cmd.Dir = root
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list %s: %w\n%s", strings.Join(args, " "), err, &stderr)
	}
	var packages []*Package
	for decoder := json.NewDecoder(bytes.NewReader(output)); ; {
		p := new(Package)
		if err := decoder.Decode(p); errors.Is(err, io.EOF) {
			return packages, nil
		} else if err != nil {
			return nil, err
		}
		packages = append(packages, p)
	}
}

// Compiled lists the module's public packages and their dependencies, with the files of their export data. That takes seconds, so
// it is done once. The other packages are left out, because go list would compile them only for this.
var Compiled = sync.OnceValues(func() ([]*Package, error) {
	packages, err := List(context.Background(), "./...")
	if err != nil {
		return nil, err
	}
	args := []string{"-export", "-deps"}
	for _, p := range packages {
		if p.Name != "main" && !isInternal(p.ImportPath) {
			args = append(args, p.ImportPath)
		}
	}
	return List(context.Background(), args...)
})

func isInternal(path string) bool {
	return Within(path, Module) && slices.Contains(strings.Split(path, "/"), "internal")
}

// Importer returns an importer that reads the export data of the packages that Compiled lists.
func Importer(fset *token.FileSet) (types.Importer, error) {
	packages, err := Compiled()
	exports := make(map[string]string)
	for _, p := range packages {
		exports[p.ImportPath] = p.Export
	}
	return importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) }), err
}

// Within reports whether the import path equals one of trees, or lies below one.
func Within(path string, trees ...string) bool {
	for _, tree := range trees {
		if path == tree || strings.HasPrefix(path, tree+"/") {
			return true
		}
	}
	return false
}
