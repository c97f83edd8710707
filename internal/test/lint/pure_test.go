package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// The replicated core; its generated messages contain no logic.
const core = Module + "/fsm"

func TestReplicatedCoreIsPure(t *testing.T) {
	for _, path := range []string{core, core + "/lifecycle"} {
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
	files, err := filepath.Glob(filepath.Join(root, "fsm", "fsmpb", "*.proto"))
	assert.NoError(t, err)
	if len(files) == 0 {
		t.Fatal("the .proto files in fsm/fsmpb: got none, want some")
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
