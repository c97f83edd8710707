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
		file := parsed(t, path, content)
		ast.Inspect(file, func(node ast.Node) bool {
			if isBareFailure(node) {
				t.Errorf("%s: the failure message has only format verbs: say what was checked, what it got and what it wanted",
					positions.Position(node.Pos()))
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

var namesExpectation = regexp.MustCompile(`want|expect|should|must|instead`)

// If a check has several conditions, the values alone don't tell which of them has failed.
func TestAFailureWithSeveralConditionsSaysWhatWasExpected(t *testing.T) {
	eachGoFile(t, func(path string, content []byte) {
		if !strings.HasSuffix(path, "_test.go") || Within(path, "examples/library") {
			return
		}
		file := parsed(t, path, content)
		ast.Inspect(file, func(node ast.Node) bool {
			check, ok := node.(*ast.IfStmt)
			if !ok || len(check.Body.List) != 1 {
				return true
			}
			if condition, ok := check.Cond.(*ast.BinaryExpr); !ok || condition.Op != token.LOR {
				return true
			}
			body := check.Body.List[0]
			report := content[positions.Position(body.Pos()).Offset:positions.Position(body.End()).Offset]
			if failsTest.Match(report) && !namesExpectation.Match(report) {
				t.Errorf("%s: check one thing at a time, with package assert, or say what you want", positions.Position(check.Pos()))
			}
			return true
		})
	})
}

var failsTest = regexp.MustCompile(`^(\w+\.)*(t|b|tb|T)\.(Error|Fatal)f?\(`)
