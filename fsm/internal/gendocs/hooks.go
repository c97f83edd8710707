package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
)

// hook is an entry in one of the maps of a lifecycle.Hooks.
type hook struct {
	field    string // Guards, Leave, Actions or Enter
	on       string // the state or event
	function string
}

// source is what the document takes from the source of package fsm. A compiled machine has no comments.
type source struct {
	constants map[string]string
	comments  map[string]string // of functions, without their names
	files     map[string]*ast.File
}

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
		ast.Inspect(file, s.noteDeclaration)
	}
	return s, nil
}

func (s *source) noteDeclaration(node ast.Node) bool {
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

// hooksIn returns the hooks that a file binds. It panics unless each is a named function under a constant.
func (s *source) hooksIn(file string) (hooks []hook) {
	for node := range ast.Preorder(s.files[file]) {
		field, ok := node.(*ast.KeyValueExpr)
		if !ok {
			continue
		}
		name, ok := field.Key.(*ast.Ident)
		if !ok || kinds[name.Name] == "" {
			continue
		}
		for _, element := range field.Value.(*ast.CompositeLit).Elts {
			entry := element.(*ast.KeyValueExpr)
			hooks = append(hooks, hook{name.Name, s.constants[entry.Key.(*ast.Ident).Name], entry.Value.(*ast.Ident).Name})
		}
	}
	return hooks
}
