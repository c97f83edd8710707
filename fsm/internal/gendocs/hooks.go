package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
)

// This file reads the hooks of the lifecycles, with their names and doc comments, from the source of package fsm. It
// expects each lifecycle's hooks to be bound in one file, as map literals from constants to named functions.

// hook is an entry in one of the maps of a lifecycle.Hooks.
type hook struct {
	field    string // Guards, Leave, Actions or Enter
	on       string // the state or event
	function string // the name of the function
}

// source is what the document needs from the source of package fsm, because a compiled machine has neither the names
// nor the comments of its hooks.
type source struct {
	constants map[string]string    // the values of constants and variables that are literals, by name
	comments  map[string]string    // the doc comments of functions, on one line and without the leading name
	files     map[string]*ast.File // by base name
}

// readSource parses the Go files in dir, other than tests.
func readSource(dir string) (*source, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return nil, err
	}
	s := &source{constants: map[string]string{}, comments: map[string]string{}, files: map[string]*ast.File{}}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		if err != nil {
			return nil, err
		}
		s.files[filepath.Base(path)] = file
		ast.Inspect(file, s.recordDeclaration)
	}
	return s, nil
}

// recordDeclaration is a visitor for ast.Inspect that fills in s.comments and s.constants. It skips the bodies of functions.
func (s *source) recordDeclaration(node ast.Node) bool {
	switch n := node.(type) {
	case *ast.FuncDecl:
		if n.Recv == nil {
			s.comments[n.Name.Name] = strings.Join(strings.Fields(strings.TrimPrefix(n.Doc.Text(), n.Name.Name)), " ")
		}
		return false
	case *ast.ValueSpec:
		for i, value := range n.Values {
			if literal, ok := value.(*ast.BasicLit); ok {
				s.constants[n.Names[i].Name] = strings.Trim(literal.Value, `"`)
			}
		}
	}
	return true
}

// hooksIn returns the hooks that a file binds, in the order of the source. It panics unless each is a named function
// whose key is a constant.
func (s *source) hooksIn(file string) (hooks []hook) {
	for node := range ast.Preorder(s.files[file]) {
		field, ok := node.(*ast.KeyValueExpr)
		if !ok {
			continue
		}
		name, ok := field.Key.(*ast.Ident)
		if !ok || hookKinds[name.Name] == "" {
			continue
		}
		for _, element := range field.Value.(*ast.CompositeLit).Elts {
			entry := element.(*ast.KeyValueExpr)
			hooks = append(hooks, hook{name.Name, s.constants[entry.Key.(*ast.Ident).Name], entry.Value.(*ast.Ident).Name})
		}
	}
	return hooks
}
