package lint

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// TestCompatibilityTableNamesCodeThatRuns checks that no rule is only covered by tests of code that
// the program never calls. Rules that only hold for Go programs have to mention the library.
func TestCompatibilityTableNamesCodeThatRuns(t *testing.T) {
	testutil.Slow(t)
	uses := usesOfModule(t)
	raw, err := os.ReadFile(filepath.Join(moduleRoot(t), rulesDoc))
	if err != nil {
		t.Fatal(err)
	}
	for _, table := range markdownTables(string(raw)) {
		for _, r := range table.rows {
			if len(r.cells) != 3 || strings.Contains(r.cells[1], "library") {
				continue
			}
			if !slices.ContainsFunc(strings.Split(r.cells[2], ", "), uses.reachesProgram) {
				t.Errorf("%s:%d: only tests call what %s tests; name another test, or say that the rule is for the library", rulesDoc, r.line, r.cells[2])
			}
		}
	}
}

// moduleUses says, by name, what tests and other code refer to.
type moduleUses struct {
	exported map[string]bool     // "package/path.Name" of functions and types
	used     map[string]bool     // names, outside of tests, examples and their own declarations
	tests    map[string][]string // the names in each "package/path.TestName"
}

// reachesProgram is false if a test uses exported names of its package, and nothing else uses any of them.
func (u moduleUses) reachesProgram(test string) bool {
	m := testName.FindStringSubmatch(test)
	if m == nil {
		return true
	}
	names := slices.DeleteFunc(slices.Clone(u.tests[m[1]+"."+m[2]]), func(name string) bool { return !u.exported[m[1]+"."+name] })
	return len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return u.used[name] })
}

func usesOfModule(t *testing.T) moduleUses {
	u := moduleUses{exported: map[string]bool{}, used: map[string]bool{}, tests: map[string][]string{}}
	eachGoFile(t, func(path string, content []byte) {
		if strings.HasPrefix(path, "examples") {
			return
		}
		file := parsed(t, path, content)
		prefix, isTest := filepath.ToSlash(filepath.Dir(path))+".", strings.HasSuffix(path, "_test.go")
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && isTest {
				u.tests[prefix+f.Name.Name] = namesIn(f.Body)
			} else if !isTest {
				u.declare(prefix, decl)
			}
		}
	})
	return u
}

func (u moduleUses) declare(prefix string, decl ast.Decl) {
	define := func(name *ast.Ident, parts ...ast.Node) {
		if name != nil && name.IsExported() {
			u.exported[prefix+name.Name] = true
		}
		for _, part := range parts {
			for _, used := range namesIn(part) {
				u.used[used] = true
			}
		}
	}
	switch d := decl.(type) {
	case *ast.FuncDecl:
		if d.Recv == nil {
			define(d.Name)
		}
		if d.Body != nil {
			define(nil, d.Type, d.Body)
		}
	case *ast.GenDecl:
		for _, spec := range d.Specs {
			if s, ok := spec.(*ast.TypeSpec); ok {
				define(s.Name, s.Type)
			} else {
				define(nil, spec)
			}
		}
	}
}

func namesIn(node ast.Node) (names []string) {
	ast.Inspect(node, func(n ast.Node) bool {
		if id, ok := n.(*ast.Ident); ok {
			names = append(names, id.Name)
		}
		return true
	})
	return names
}

var sparkKey = regexp.MustCompile(`"(spark\.[A-Za-z.]*)"`)

// TestThePluginPassesOnWhatTheBackendReads checks that no property only has an effect for Go programs.
func TestThePluginPassesOnWhatTheBackendReads(t *testing.T) {
	source, err := os.ReadFile(filepath.Join(moduleRoot(t), "backend/sparkplugin/src/main/java/io/github/hadispatcher/spark/Specification.java"))
	if err != nil {
		t.Fatal(err)
	}
	_, list, _ := strings.Cut(string(source), " READ = {")
	list, _, _ = strings.Cut(list, "}")
	prefixes := []string{
		"spark.auth", "spark.rpc", "spark.network", "spark.ssl", "spark.driver.port", // SparkConf.isExecutorStartupConf
		"spark.scheduler.minRegisteredResourcesRatio", "spark.security.credentials.", "spark.default.parallelism", // applied in the driver
	}
	for _, m := range sparkKey.FindAllStringSubmatch(list, -1) {
		prefixes = append(prefixes, m[1])
	}
	eachGoFile(t, func(path string, content []byte) {
		dir := filepath.ToSlash(filepath.Dir(path))
		if (dir != "backend" && dir != "internal/apphost") || strings.HasSuffix(path, "_test.go") {
			return
		}
		for _, m := range sparkKey.FindAllStringSubmatch(string(content), -1) {
			if key := m[1]; key != "spark." && !slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(key, p) }) {
				t.Errorf("%s reads %s; add it to READ in Specification.java", path, key)
			}
		}
	})
}
