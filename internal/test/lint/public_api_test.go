package lint

import (
	"flag"
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

//go:generate go test -run ^TestThePublicAPIIsListed$ . -update-api

var updateAPI = flag.Bool("update-api", false, "rewrite "+apiFile)

const apiFile = "api.txt"

// The limits keep the documentation short enough to be browsed. What only the product needs belongs under internal.
const (
	maxPublicPackages    = 28
	maxPublicIdentifiers = 3200
)

const apiHeading = `# Everything that the public packages export: names, methods and fields, as their declarations show them.
# An alias counts as one name. After a change, run "go generate ./internal/test/lint", and review the difference.
`

// publicPackages parses the packages that other modules can import, with their tests.
func publicPackages(t *testing.T) map[string]*doc.Package {
	public := make(map[string]*doc.Package)
	for _, p := range ours(t) {
		if isInternal(p.ImportPath) || p.Name == "main" || Within(p.Short(), "examples") {
			continue
		}
		positions := token.NewFileSet()
		var files []*ast.File
		for _, path := range assert.Must(filepath.Glob(filepath.Join(p.Dir, "*.go"))) {
			files = append(files, assert.Must(parser.ParseFile(positions, path, nil, parser.ParseComments)))
		}
		public[p.Short()] = assert.Must(doc.NewFromFiles(positions, files, p.ImportPath))
	}
	return public
}

// identifiersOf returns what a package exports. Methods and fields have the name of their type before them.
func identifiersOf(p *doc.Package) (names []string) {
	add := func(prefix string, values []*doc.Value, funcs []*doc.Func) {
		for _, v := range values {
			names = append(names, v.Names...)
		}
		for _, f := range funcs {
			names = append(names, prefix+f.Name)
		}
	}
	add("", slices.Concat(p.Consts, p.Vars), p.Funcs)
	for _, typ := range p.Types {
		names = append(names, typ.Name)
		add("", slices.Concat(typ.Consts, typ.Vars), typ.Funcs)
		add(typ.Name+".", nil, typ.Methods)
		var members []*ast.Field
		switch declared := typ.Decl.Specs[0].(*ast.TypeSpec).Type.(type) {
		case *ast.StructType:
			members = declared.Fields.List
		case *ast.InterfaceType:
			members = declared.Methods.List
		}
		for _, member := range members {
			for _, name := range member.Names {
				names = append(names, typ.Name+"."+name.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return !token.IsExported(name) })
}

func TestThePublicAPIIsListed(t *testing.T) {
	public := publicPackages(t)
	var lines []string
	for _, path := range slices.Sorted(maps.Keys(public)) {
		for _, name := range identifiersOf(public[path]) {
			lines = append(lines, path+" "+name)
		}
	}
	if len(public) > maxPublicPackages || len(lines) > maxPublicIdentifiers {
		t.Errorf("%d public packages export %d identifiers, want at most %d and %d",
			len(public), len(lines), maxPublicPackages, maxPublicIdentifiers)
	}
	if *updateAPI {
		assert.NoError(t, os.WriteFile(apiFile, []byte(apiHeading+strings.Join(lines, "\n")+"\n"), 0o644))
	}
	listed := strings.Split(strings.TrimSpace(strings.TrimPrefix(string(assert.Must(os.ReadFile(apiFile))), apiHeading)), "\n")
	for _, line := range lines {
		if !slices.Contains(listed, line) {
			t.Errorf("%s is exported, but not in %s: if users need it, run go generate ./internal/test/lint", line, apiFile)
		}
	}
	for _, line := range listed {
		if !slices.Contains(lines, line) {
			t.Errorf("%s is in %s, but not exported: if that is intended, run go generate ./internal/test/lint", line, apiFile)
		}
	}
}

func TestEachPublicPackageHasAnExampleThatRuns(t *testing.T) {
	for path, p := range publicPackages(t) {
		examples, funcs := p.Examples, p.Funcs
		for _, typ := range p.Types {
			examples = slices.Concat(examples, typ.Examples)
			funcs = slices.Concat(funcs, typ.Funcs, typ.Methods)
		}
		for _, f := range funcs {
			examples = slices.Concat(examples, f.Examples)
		}
		if !slices.ContainsFunc(examples, func(e *doc.Example) bool { return e.Output != "" }) {
			t.Errorf("%s has no example with an output, want one", path)
		}
	}
}
