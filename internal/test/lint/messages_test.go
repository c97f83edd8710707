package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unicode"
)

var formatVerb = regexp.MustCompile(`%[-+# 0-9.*\[\]]*[A-Za-z%]`)

// Files that are not tests are checked too, because fixtures also fail tests.
func TestFailureMessagesAreMoreThanFormatVerbs(t *testing.T) {
	eachGoFile(t, func(path string, content []byte) {
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, path, content, parser.SkipObjectResolution)
		if err != nil {
			t.Errorf("parse %s: %v", path, err)
			return
		}
		ast.Inspect(file, func(node ast.Node) bool {
			if isBareFailure(node) {
				t.Errorf("%s: the failure message has only format verbs: say what was checked, what it got and what it wanted",
					fset.Position(node.Pos()))
			}
			return true
		})
	})
}

func TestBareFailureMessagesAreFound(t *testing.T) {
	for call, want := range map[string]bool{
		`t.Errorf("%+v", got)`:                 true,
		`h.tb.Fatalf("%s: %v\n%s", a, b, c)`:   true,
		`b.Fatalf("%-8.2f%% (%#[1]v)", got)`:   true,
		"t.Errorf(`%q, %T`, got, got)":         true,
		`t.Errorf("count = %d, want 1", got)`:  false,
		`t.Fatalf("%s failed: %v", name, err)`: false,
		`t.Errorf(format, got)`:                false,
		`t.Fatal(err)`:                         false,
		`t.Logf("%v", got)`:                    false,
		`fmt.Errorf("%s: %w", path, err)`:      false,
		`log.Fatalf("%s: %v", path, err)`:      false,
	} {
		node, err := parser.ParseExpr(call)
		if err != nil {
			t.Fatal(err)
		}
		if got := isBareFailure(node); got != want {
			t.Errorf("isBareFailure(%s) = %t, want %t", call, got, want)
		}
	}
}

// isBareFailure reports whether node is a call that fails a test with a format that has no words.
func isBareFailure(node ast.Node) bool {
	call, ok := node.(*ast.CallExpr)
	if !ok || len(call.Args) == 0 {
		return false
	}
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || method.Sel.Name != "Errorf" && method.Sel.Name != "Fatalf" {
		return false
	}
	if receiver, ok := method.X.(*ast.Ident); ok && (receiver.Name == "fmt" || receiver.Name == "log") {
		return false
	}
	literal, ok := call.Args[0].(*ast.BasicLit)
	if !ok {
		return false
	}
	format, err := strconv.Unquote(literal.Value)
	return err == nil && !strings.ContainsFunc(formatVerb.ReplaceAllString(format, ""), unicode.IsLetter)
}
