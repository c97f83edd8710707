package lint

import (
	"go/ast"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const rulesDoc = "internal/test/lint/spark-rules.md"

// verdicts are the first words that the column "here" may have.
var verdicts = regexp.MustCompile(`^(same|better|differs|left out|ours)\b`)

// testName is the format in which the document names a test: optionally the path of the
// package in the module, the function, and optionally a subtest.
var testName = regexp.MustCompile("^`(?:([a-z0-9/-]+)\\.)?((?:Test|Fuzz|Example)[A-Za-z0-9_]*)(?:/([^`]+))?`$")

// TestCompatibilityTableNamesTests checks that every rule in the document is
// covered by an existing test. Each row must name at least one in the column
// "test", or contain "–" there if the rule is left out.
func TestCompatibilityTableNamesTests(t *testing.T) {
	known := testsOfModule(t)
	raw, err := os.ReadFile(filepath.Join(moduleRoot(t), rulesDoc))
	if err != nil {
		t.Fatal(err)
	}
	rows := 0
	for _, table := range markdownTables(string(raw)) {
		here, test := slices.Index(table.header, "here"), slices.Index(table.header, "test")
		if here < 0 || test < 0 {
			t.Errorf("the table with the columns %s lacks \"here\" or \"test\"", strings.Join(table.header, ", "))
			continue
		}
		for _, r := range table.rows {
			rows++
			if problem := known.problemOf(table.header, r.cells, here, test); problem != "" {
				t.Errorf("%s:%d: invalid row: %s", rulesDoc, r.line, problem)
			}
		}
	}
	if rows == 0 {
		t.Errorf("%s has no table", rulesDoc)
	}
}

func (p packageTests) problemOf(header, cells []string, here, test int) string {
	if len(cells) != len(header) {
		return "the row has " + strconv.Itoa(len(cells)) + " cells, the header " + strconv.Itoa(len(header))
	}
	if slices.Contains(cells, "") {
		return "a cell is empty"
	}
	if !verdicts.MatchString(cells[here]) {
		return "the column \"here\" must begin with same, better, differs, left out or ours: " + cells[here]
	}
	if cells[test] == "–" {
		if !strings.HasPrefix(cells[here], "left out") {
			return "the rule is not left out, but names no test: " + cells[0]
		}
		return ""
	}
	for _, name := range strings.Split(cells[test], ", ") {
		m := testName.FindStringSubmatch(name)
		if m == nil {
			return "not a test in the form `TestName/subtest` or `package/path.TestName/subtest`: " + name
		}
		switch found := p.having(m[1], m[2]); {
		case len(found) == 0:
			return "this test does not exist: " + name
		case len(found) > 1:
			return "several packages have this test, so name one: " + name
		case m[3] != "" && !found[0].hasSubtest(m[3]):
			return "the package's tests do not contain the name of the subtest in " + name
		}
	}
	return ""
}

// having returns the tests of the packages that have a function. If dir is not empty, it only looks there.
func (p packageTests) having(dir, function string) (found []testFunctions) {
	for path, tests := range p {
		if tests.functions[function] && (dir == "" || dir == path) {
			found = append(found, tests)
		}
	}
	return found
}

// packageTests maps each package, by its path from the root, to its tests.
type packageTests map[string]testFunctions

type testFunctions struct {
	functions map[string]bool
	strings   map[string]bool // all strings in the test files, which include the names of subtests
}

// hasSubtest only checks that the name occurs as a string in the package's
// tests, because the names of subtests are often the keys of a table.
func (f testFunctions) hasSubtest(path string) bool {
	for _, name := range strings.Split(path, "/") {
		if !f.strings[name] && !f.strings[path] {
			return false
		}
	}
	return true
}

func testsOfModule(t *testing.T) packageTests {
	all := packageTests{}
	eachGoFile(t, func(path string, content []byte) {
		if !strings.HasSuffix(path, "_test.go") {
			return
		}
		file := parsed(t, path, content)
		dir := filepath.ToSlash(filepath.Dir(path))
		if _, seen := all[dir]; !seen {
			all[dir] = testFunctions{functions: map[string]bool{}, strings: map[string]bool{}}
		}
		all[dir].add(file)
	})
	return all
}

func (f testFunctions) add(file *ast.File) {
	ast.Inspect(file, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.FuncDecl:
			if n.Recv == nil {
				f.functions[n.Name.Name] = true
			}
		case *ast.BasicLit:
			if text, err := strconv.Unquote(n.Value); err == nil && n.Kind == token.STRING {
				f.strings[strings.ReplaceAll(text, " ", "_")] = true
			}
		}
		return true
	})
}

type markdownTable struct {
	header []string
	rows   []markdownRow
}

type markdownRow struct {
	line  int
	cells []string
}

var ruleBelowHeader = regexp.MustCompile(`^\|[\s|:-]+\|$`)

func markdownTables(text string) []markdownTable {
	var tables []markdownTable
	inside := false
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		switch line = strings.TrimSpace(line); {
		case !strings.HasPrefix(line, "|"):
			inside = false
		case !inside:
			inside = true
			tables = append(tables, markdownTable{header: markdownCells(line)})
		case !ruleBelowHeader.MatchString(line):
			last := &tables[len(tables)-1]
			last.rows = append(last.rows, markdownRow{i + 1, markdownCells(line)})
		}
	}
	return tables
}

// markdownCells splits a row at the unescaped bars.
func markdownCells(line string) []string {
	const bar = "\x00"
	line = strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(line, "|"), "|"), `\|`, bar)
	cells := strings.Split(line, "|")
	for i, c := range cells {
		cells[i] = strings.TrimSpace(strings.ReplaceAll(c, bar, "|"))
	}
	return cells
}

func TestInvalidRowsOfTheCompatibilityTableAreFound(t *testing.T) {
	known := packageTests{
		"a/b": {functions: map[string]bool{"TestX": true, "TestZ": true}, strings: map[string]bool{"one_way": true}},
		"a/d": {functions: map[string]bool{"TestZ": true}},
	}
	for row, wrong := range map[string]bool{
		"| r | same | `a/b.TestX` |":                             false,
		"| r | better: how | `a/b.TestX/one_way`, `a/b.TestX` |": false,
		`| a \| b | same | ` + "`a/b.TestX` |":                   false,
		"| r | left out: there is no JVM | – |":                  false,
		"| r | same | `TestX/one_way`, `a/d.TestZ` |":            false,
		"| r | same | `TestZ` |":                                 true,
		"| r | same | `TestY` |":                                 true,
		"| r | same | – |":                                       true,
		"| r | same |":                                           true,
		"| r | | `a/b.TestX` |":                                  true,
		"| r | perhaps | `a/b.TestX` |":                          true,
		"| r | same | `a/b.TestY` |":                             true,
		"| r | same | `a/c.TestX` |":                             true,
		"| r | same | `a/b.TestX/another` |":                     true,
		"| r | same | a/b.TestX |":                               true,
	} {
		tables := markdownTables("| rule | here | test |\n|---|---|---|\n" + row + "\n\n")
		problem := known.problemOf(tables[0].header, tables[0].rows[0].cells, 1, 2)
		if wrong != (problem != "") {
			t.Errorf("%s: problem %q", row, problem)
		}
	}
}
