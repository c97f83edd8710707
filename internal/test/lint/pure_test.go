package lint

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// The replicated core.
const core = Module + "/fsm"

func TestReplicatedCoreIsPure(t *testing.T) {
	for _, path := range []string{core, core + "/lifecycle", Module + "/internal/fsmpb"} {
		found, err := Impurities(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range found {
			t.Errorf("impure code in %s/%s", strings.TrimPrefix(path, Module+"/"), line)
		}
	}
}

// Protobuf encodes map fields in random order by default.
func TestReplicatedFormatsHaveNoMaps(t *testing.T) {
	root := moduleRoot(t)
	files, err := filepath.Glob(filepath.Join(root, "internal", "fsmpb", "*.proto"))
	assert.NoError(t, err)
	if len(files) == 0 {
		t.Fatal("the .proto files in internal/fsmpb: got none, want some")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for number, line := range strings.Split(string(text), "\n") {
			if strings.HasPrefix(strings.TrimSpace(line), "map<") {
				t.Errorf("%s:%d: %s: use a repeated message in a fixed order", file, number+1, strings.TrimSpace(line))
			}
		}
	}
}

func TestImpuritiesAreFound(t *testing.T) {
	fset := token.NewFileSet()
	packages, err := Importer(fset)
	assert.NoError(t, err)
	for rule, tc := range map[string]struct{ imports, body, want string }{
		"clock":                 {`"time"`, `_ = time.Now()`, "the clock"},
		"clock under a name":    {`clock "time"`, `_ = clock.Since`, "the clock"},
		"duration is no clock":  {`"time"`, `_ = time.Second`, ""},
		"method of same name":   {`"time"`, `_ = time.Time{}.Local()`, ""},
		"randomness":            {`_ "math/rand/v2"`, ``, "imports math/rand/v2"},
		"files":                 {`_ "os"`, ``, "imports os"},
		"network":               {`_ "net"`, ``, "imports net"},
		"goroutine":             {``, `go func() {}()`, "goroutine"},
		"select":                {``, `select {}`, "at random"},
		"map range":             {``, `for range map[int]int{} { }`, "iterates over a map"},
		"named map type":        {``, `type m map[int]int; for k := range (m{}) { _ = k }`, "iterates over a map"},
		"map keys":              {`"maps"`, `_ = maps.Keys(map[int]int{})`, "iterates over a map"},
		"slice range":           {``, `for range []int{} { }`, ""},
		"map range with reason": {``, "//lint:ordered only counts\n\tfor range map[int]int{} { }", ""},
		"reason missing":        {``, "//lint:ordered\n\tfor range map[int]int{} { }", "iterates over a map"},
	} {
		t.Run(rule, func(t *testing.T) {
			source := "package p\n"
			if tc.imports != "" {
				source += "import " + tc.imports + "\n"
			}
			source += "func f() {\n\t" + tc.body + "\n}\n"
			file, err := parser.ParseFile(fset, "p.go", source, parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			found, err := impurities("p", fset, []*ast.File{file}, packages)
			if err != nil {
				t.Fatal(err)
			}
			got := strings.Join(found, "\n")
			if tc.want == "" && got != "" || !strings.Contains(got, tc.want) {
				t.Errorf("found %q, want %q in\n%s", got, tc.want, source)
			}
		})
	}
}

// OrderedMark is the comment, followed by a reason, that allows iteration over
// a map on its own line and the next, because the result does not depend on the
// order.
const OrderedMark = "//lint:ordered"

// impurePackages must not be imported, because of I/O or randomness.
var impurePackages = []string{
	"os", "net", "syscall", "math/rand", "crypto/rand", "log", "io/ioutil", "path/filepath", "embed",
	"golang.org/x/sys", "github.com/google/uuid",
}

// impureFunctions maps the impure functions and variables of otherwise pure packages to what makes them impure.
var impureFunctions = map[string]string{
	"time.Now": "the clock", "time.Since": "the clock", "time.Until": "the clock",
	"time.Sleep": "the clock", "time.After": "the clock", "time.AfterFunc": "the clock",
	"time.Tick": "the clock", "time.NewTimer": "the clock", "time.NewTicker": "the clock",
	"time.LoadLocation": "a file", "time.Local": "the machine's time zone",
	"context.WithTimeout": "the clock", "context.WithDeadline": "the clock", "context.AfterFunc": "a goroutine",
	"fmt.Print": "I/O", "fmt.Println": "I/O", "fmt.Printf": "I/O",
	"fmt.Scan": "I/O", "fmt.Scanln": "I/O", "fmt.Scanf": "I/O",
	"hash/maphash.MakeSeed": "randomness",
	"maps.Keys":             "map order", "maps.Values": "map order", "maps.All": "map order",
	"runtime.GOMAXPROCS": "the machine", "runtime.NumCPU": "the machine",
}

// Impurities lists everything in the package's files, except tests, that could
// make two nodes diverge although they apply the same log: one line each, with
// its position.
func Impurities(importPath string) ([]string, error) {
	return inspect(importPath, impurities)
}

// inspection examines the parsed files of a package, and returns one line for each finding.
type inspection func(path string, fset *token.FileSet, files []*ast.File, imports types.Importer) ([]string, error)

// inspect parses the non-test files of a package, and passes them to find with an importer for type checking.
func inspect(importPath string, find inspection) ([]string, error) {
	packages, err := Compiled()
	if err != nil {
		return nil, err
	}
	var target *Package
	for _, p := range packages {
		if p.ImportPath == importPath {
			target = p
		}
	}
	if target == nil || target.Error != nil {
		return nil, fmt.Errorf("package %s does not load: %+v", importPath, target)
	}
	fset := token.NewFileSet()
	var files []*ast.File
	for _, name := range target.GoFiles {
		file, err := parser.ParseFile(fset, filepath.Join(target.Dir, name), nil, parser.ParseComments)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	imports, err := Importer(fset)
	if err != nil {
		return nil, err
	}
	return find(importPath, fset, files, imports)
}

// impurities is the inspection behind [Impurities].
func impurities(path string, fset *token.FileSet, files []*ast.File, imports types.Importer) ([]string, error) {
	info := &types.Info{
		Types: make(map[ast.Expr]types.TypeAndValue),
		Uses:  make(map[*ast.Ident]types.Object),
	}
	config := types.Config{Importer: imports}
	if _, err := config.Check(path, fset, files, info); err != nil {
		return nil, err
	}
	var found []string
	for _, file := range files {
		walk := purityWalk{fset: fset, info: info, ordered: orderedLines(fset, file)}
		ast.Inspect(file, walk.visit)
		found = append(found, walk.found...)
	}
	return found, nil
}

// purityWalk collects the impurities of one file.
type purityWalk struct {
	fset    *token.FileSet
	info    *types.Info
	ordered map[int]bool // lines on which iteration in map order is allowed
	found   []string
}

func (w *purityWalk) report(node ast.Node, format string, args ...any) {
	position := w.fset.Position(node.Pos())
	position.Filename = filepath.Base(position.Filename)
	w.found = append(w.found, position.String()+": "+fmt.Sprintf(format, args...))
}

// visit checks one node. It is the callback for ast.Inspect.
func (w *purityWalk) visit(node ast.Node) bool {
	switch n := node.(type) {
	case *ast.ImportSpec:
		if path, err := strconv.Unquote(n.Path.Value); err == nil && Within(path, impurePackages...) {
			w.report(n, "imports %s", path)
		}
	case *ast.GoStmt:
		w.report(n, "starts a goroutine")
	case *ast.SelectStmt:
		w.report(n, "selects at random what is ready")
	case *ast.RangeStmt:
		if _, isMap := w.info.TypeOf(n.X).Underlying().(*types.Map); isMap {
			w.checkMapOrder(n)
		}
	case *ast.SelectorExpr:
		w.checkSelector(n)
	}
	return true
}

// checkSelector reports n if it refers to one of impureFunctions.
func (w *purityWalk) checkSelector(n *ast.SelectorExpr) {
	object := w.info.Uses[n.Sel]
	if object == nil || object.Pkg() == nil || object.Parent() != object.Pkg().Scope() {
		return // a method or field
	}
	switch what := impureFunctions[object.Pkg().Path()+"."+object.Name()]; what {
	case "":
	case "map order":
		w.checkMapOrder(n)
	default:
		w.report(n, "uses %s.%s: %s", object.Pkg().Name(), object.Name(), what)
	}
}

// checkMapOrder reports an iteration in map order, unless an OrderedMark allows it.
func (w *purityWalk) checkMapOrder(n ast.Node) {
	if !w.ordered[w.fset.Position(n.Pos()).Line] {
		w.report(n, "iterates over a map: sort the keys, or explain why the order does not matter: %s why", OrderedMark)
	}
}

// orderedLines returns the lines with an OrderedMark and a reason, and the
// lines after them.
func orderedLines(fset *token.FileSet, file *ast.File) map[int]bool {
	lines := make(map[int]bool)
	for _, group := range file.Comments {
		for _, comment := range group.List {
			reason, marked := strings.CutPrefix(comment.Text, OrderedMark)
			if marked && strings.TrimSpace(reason) != "" {
				line := fset.Position(comment.Pos()).Line
				lines[line], lines[line+1] = true, true
			}
		}
	}
	return lines
}
