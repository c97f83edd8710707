package lint

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// Another module must be able to write down every type in the public API: to
// call a function, fill in a field, or implement an interface.
func TestPublicAPINeedsNoInternalType(t *testing.T) {
	testutil.Slow(t)
	packages, err := Compiled()
	if err != nil {
		t.Fatal(err)
	}
	imports, err := Importer(token.NewFileSet())
	assert.NoError(t, err)
	var public []*types.Package
	for _, p := range packages {
		if Within(p.ImportPath, Module) && !isInternal(p.ImportPath) && p.Name != "main" && len(p.GoFiles) > 0 {
			checked, err := imports.Import(p.ImportPath)
			if err != nil {
				t.Fatalf("import %s: %v", p.Short(), err)
			}
			public = append(public, checked)
		}
	}
	if len(public) == 0 {
		t.Fatal("no public packages")
	}
	for _, line := range internalTypesIn(public) {
		t.Errorf("%s: export an alias, and a way to make a value", strings.ReplaceAll(line, Module+"/", ""))
	}
}

// internalTypesIn lists where the API of these packages mentions a type of an
// internal package for which none of them has an alias. The fields and methods of
// an aliased type are part of the API.
func internalTypesIn(public []*types.Package) []string {
	w := apiWalk{aliased: make(map[*types.TypeName]bool)}
	var exported []types.Object
	for _, p := range public {
		for _, name := range p.Scope().Names() {
			object := p.Scope().Lookup(name)
			if !object.Exported() {
				continue
			}
			exported = append(exported, object)
			if _, isType := object.(*types.TypeName); isType {
				if named, ok := types.Unalias(object.Type()).(*types.Named); ok {
					w.aliased[named.Obj()] = true
				}
			}
		}
	}
	for _, object := range exported {
		where := object.Pkg().Path() + "." + object.Name()
		w.visit(where, object.Type())
		if _, isType := object.(*types.TypeName); isType {
			w.members(where, object.Type())
		}
	}
	slices.Sort(w.found)
	return slices.Compact(w.found)
}

type apiWalk struct {
	aliased map[*types.TypeName]bool
	found   []string
}

// members visits the exported fields and methods of t, including promoted ones.
func (w *apiWalk) members(where string, t types.Type) {
	w.visit(where, t.Underlying())
	for method := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if method.Obj().Exported() {
			w.visit(where+"."+method.Obj().Name(), method.Type())
		}
	}
}

func (w *apiWalk) visit(where string, t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if p := t.Obj().Pkg(); p != nil && isInternal(p.Path()) && !w.aliased[t.Obj()] {
			w.found = append(w.found, fmt.Sprintf("%s needs %s.%s", where, p.Path(), t.Obj().Name()))
		}
		for argument := range t.TypeArgs().Types() {
			w.visit(where, argument)
		}
	case *types.Map:
		w.visit(where, t.Key())
		w.visit(where, t.Elem())
	case interface{ Elem() types.Type }: // pointer, slice, array, channel
		w.visit(where, t.Elem())
	case *types.Signature:
		for _, v := range slices.AppendSeq(slices.Collect(t.Params().Variables()), t.Results().Variables()) {
			w.visit(where, v.Type())
		}
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() {
				w.visit(where+"."+field.Name(), field.Type())
			} else if field.Embedded() {
				w.visit(where, field.Type().Underlying())
			}
		}
	case *types.Interface:
		for method := range t.Methods() {
			if method.Exported() {
				w.visit(where+"."+method.Name(), method.Type())
			}
		}
	}
}

type importerOfOne struct{ *types.Package }

func (i importerOfOne) Import(string) (*types.Package, error) { return i.Package, nil }

func TestInternalTypesAreFound(t *testing.T) {
	check := func(path, source string, imports types.Importer) *types.Package {
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, "p.go", source, 0)
		if err != nil {
			t.Fatal(err)
		}
		p, err := (&types.Config{Importer: imports}).Check(path, fset, []*ast.File{file}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	hidden := check(Module+"/internal/h", "package h; type T struct{}; type Outer struct{}; func (*Outer) Get() (t T) { return }", nil)
	for source, want := range map[string]string{
		"func F(h.T) {}": "p.F needs",
		"func F() (m map[string][]*h.T) { return }":         "p.F needs",
		"var V func(chan h.T)":                              "p.V needs",
		"type S struct{ F h.T }":                            "p.S.F needs",
		"type S struct{ s }; type s struct{ F h.T }":        "p.S.F needs",
		"type S struct{}; func (*S) M(h.T) {}":              "p.S.M needs",
		"type I interface{ M(h.T) }":                        "p.I.M needs",
		"type G[T any] struct{}; var V G[h.T]":              "p.V needs",
		"type t = h.T; func F(t) {}":                        "p.F needs",
		"type O = h.Outer":                                  "p.O.Get needs",
		"type T = h.T; func F(h.T) {}":                      "",
		"type S struct{ f h.T }; func (S) m(h.T) {}":        "",
		"type T = h.T; type O = h.Outer; type L []*h.Outer": "",
	} {
		p := check(Module+"/p", `package p; import "h"; `+source, importerOfOne{hidden})
		got := strings.Join(internalTypesIn([]*types.Package{p}), "\n")
		if want == "" && got != "" || !strings.Contains(got, want) {
			t.Errorf("%s: found %q, want %q", source, got, want)
		}
	}
}
