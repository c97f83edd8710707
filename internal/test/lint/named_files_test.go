package lint

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// foreignFiles belong to other programs or to the reader, are only examples, or have names that the product puts together.
var foreignFiles = strings.Fields(`
	x_linux.go x_other.go testdata/bugs/NAME.patch
	certs/ca.key certs/n1 log.db.mark
	Count.java app.py main.py application.conf deletions.txt hive-site.xml prometheus.yml
	sbin/start-connect-server.sh sbin/stop-mesos-dispatcher.sh scheduler/frameworkId`)

var (
	pathWord = regexp.MustCompile(`^\.?[\w*][\w.*/-]*$`)
	// afterPackage matches the end of "fsm/lifecycle.New" or "fsm/...".
	afterPackage = regexp.MustCompile(`\.[A-Z].*|/\.*$`)
	fileName     = regexp.MustCompile(`\w\*?\.(go|md|mod|proto|py|java|scala|js|css|html|sh|patch|txt|json|ya?ml|toml|xml|conf|` +
		`service|pgo|db|sum|mark|tmp|lock|jar|pem)$`)
)

func TestFilesThatTheManualNamesExist(t *testing.T) {
	r := openRepository(t)
	known := newKnownFiles(t, r)
	r.checkPages(t, "if it is not ours, add it to foreignFiles", known.missing)
	checkPlanted(t, known.missing, map[string]string{
		"`fsm/restore.go`, `wal_*.go`, `node.json`, `encoding/json`, `dispatcher/client.New`": "",

		"`bolt_check.go`":                  "bolt_check.go",
		"`gone_*.go`":                      "gone_*.go",
		"`fsm/wal_check.go`":               "fsm/wal_check.go",
		"`dispatcher/gone.New`":            "dispatcher/gone",
		"`gone.json`":                      "gone.json",
		"see docs/gone.md.":                "docs/gone.md",
		"```\ngo test ./fsm/gone/...\n```": "fsm/gone",
	})
}

type knownFiles struct {
	tails   map[string]bool // each path, also without its leading folders
	folders map[string]bool // the last elements of their paths
	top     []string        // the folders at the root
	code    string          // of the product, without comments; it names the files that exist only at run time
}

func newKnownFiles(t *testing.T, r repository) knownFiles {
	t.Helper()
	k := knownFiles{tails: map[string]bool{}, folders: map[string]bool{}}
	for _, name := range slices.Concat(r.files, r.folders) {
		for name != "" {
			k.tails[name] = true
			_, name, _ = strings.Cut(name, "/")
		}
	}
	for _, name := range r.folders {
		k.folders[path.Base(name)] = true
		if path.Dir(name) == "." {
			k.top = append(k.top, name)
		}
	}
	var code strings.Builder
	for _, file := range r.productFiles() {
		for line := range strings.Lines(r.read(t, file)) {
			line, _, _ = strings.Cut(line, "// ")
			code.WriteString(line)
		}
	}
	k.code = code.String()
	return k
}

// missing checks paths from the root anywhere in a page, and shorter names in its code spans.
// Code blocks are full of the reader's own files.
func (k knownFiles) missing(text string) []string {
	names := slices.DeleteFunc(pathsIn(relativeLink.ReplaceAllString(text, "")), func(name string) bool {
		return !strings.Contains(name, "/") || !Within(name, k.top...)
	})
	for _, name := range pathsIn(strings.Join(codeSpans(text), " ")) {
		first, _, nested := strings.Cut(name, "/")
		if fileName.MatchString(name) || (nested && k.folders[first]) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), k.has)
}

func pathsIn(text string) (names []string) {
	for word := range strings.FieldsSeq(text) {
		word = strings.TrimPrefix(strings.TrimLeft(word, "`'\"(["), "./")
		word = strings.TrimRight(word, "`'\")].,;:")
		if strings.ContainsAny(word, "./") && pathWord.MatchString(word) && !strings.HasPrefix(word, "spark.") {
			names = append(names, afterPackage.ReplaceAllString(word, ""))
		}
	}
	return names
}

func (k knownFiles) has(name string) bool {
	if k.tails[name] || slices.Contains(foreignFiles, name) {
		return true
	}
	for tail := range k.tails {
		if matches, _ := path.Match(name, tail); matches {
			return true
		}
	}
	isSource := Within(name, k.top...) || path.Ext(name) == ".go" || path.Ext(name) == ".md"
	return !isSource && fileName.MatchString(name) && strings.Contains(k.code, path.Base(name))
}
