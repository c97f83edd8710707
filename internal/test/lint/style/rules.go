package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"strings"
	"unicode/utf8"
)

const (
	maxColumns = 140 // a tab counts as one
	maxValues  = 2   // in one assignment
)

// finding is a line that breaks at least one rule.
type finding struct {
	path     string
	line     int
	text     string
	problems []string
}

func (f finding) String() string {
	return fmt.Sprintf("%s:%d: %s", f.path, f.line, strings.Join(f.problems, "; "))
}

// inspect applies the rules to every line of a file, unless it is generated.
func inspect(file source) ([]finding, error) {
	fset := token.NewFileSet()
	tree, err := parser.ParseFile(fset, file.path, file.text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	if ast.IsGenerated(tree) {
		return nil, nil
	}
	problems := make(map[int][]string)
	for node := range ast.Preorder(tree) {
		if at, problem := problemOf(node); problem != "" {
			line := fset.PositionFor(at, false).Line
			problems[line] = append(problems[line], problem)
		}
	}
	var findings []finding
	for i, text := range strings.Split(file.text, "\n") {
		f := finding{path: file.path, line: i + 1, text: text, problems: problems[i+1]}
		isDirective := strings.HasPrefix(text, "//go:generate ") // it cannot be broken
		if columns := utf8.RuneCountInString(text); columns > maxColumns && !isDirective {
			f.problems = append(f.problems, fmt.Sprintf("the line has %d columns: break it at %d", columns, maxColumns))
		}
		if len(f.problems) > 0 {
			findings = append(findings, f)
		}
	}
	return findings, nil
}

// problemOf returns the position and description of the rule that node breaks. The description is empty if it breaks
// none.
func problemOf(node ast.Node) (token.Pos, string) {
	var values []ast.Expr
	switch n := node.(type) {
	case *ast.IfStmt:
		if isOnlyAnEffect(n.Init) {
			return n.Init.Pos(), "the header of this if statement has a side effect: give that a line of its own"
		}
	case *ast.BinaryExpr:
		for _, operand := range []ast.Expr{n.X, n.Y} {
			if inner, ok := operand.(*ast.BinaryExpr); ok && n.Op == token.LOR && inner.Op == token.LAND {
				return inner.OpPos, "&& and || are mixed: add parentheses, or name a part"
			}
		}
	case *ast.AssignStmt:
		values = n.Rhs
	case *ast.ValueSpec:
		values = n.Values
	}
	if len(values) > maxValues {
		return node.Pos(), fmt.Sprintf("%d separate values are assigned at once: give each a line of its own", len(values))
	}
	return token.NoPos, ""
}

// isOnlyAnEffect reports whether a statement does something other than compute a value and name it.
func isOnlyAnEffect(statement ast.Stmt) bool {
	switch s := statement.(type) {
	case *ast.IncDecStmt, *ast.ExprStmt, *ast.SendStmt:
		return true
	case *ast.AssignStmt:
		return s.Tok != token.DEFINE && s.Tok != token.ASSIGN
	}
	return false
}
