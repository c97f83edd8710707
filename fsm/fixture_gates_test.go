package fsm

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// This file checks by mutation that the recorded logs protect every gate. It builds the package's tests once more, with an overlay in
// which each gate asks a hook for its constant. That program then moves one gate at a time, and replays the logs that reach it.

// unprotectedGates lists the gates whose removal no recorded log can notice, with the reason. An entry that ends in ": new" only covers
// the new behavior for older entries.
var unprotectedGates = map[string]string{
	"StampClock ClockSince":                   "it decides what is written",
	"StampClock SetSince":                     "it decides what is written",
	"goBack OwnersSince":                      "the nodes get the result of goBack as a snapshot",
	"skipExecutorNumbers SkippedNumbersSince": "it is part of goBack",
	"outranks FirmSince: new":                 "no quota is firm before that set, and a cluster's set never decreases",
	"markSchedulesRestored RestoredFromSince": "it is part of goBack",
}

// gate is a comparison of a command set with a constant of package commandset.
type gate struct {
	name     string // the function and the constant, and a number if the function has several such gates
	position string
	since    uint32
}

// The overlay sets these variables. Otherwise, they are nil.
var (
	allGates []gate
	// gateHook points to the function that returns the constant for a gate, which has this index in allGates and is about to compare set.
	gateHook *func(index int, set uint32) uint32
)

// mutant is the code with one gate moved to another command set.
type mutant struct {
	gate  int
	since uint32
}

// The values of mutant.since that remove a gate.
const (
	alwaysNew = 0
	alwaysOld = math.MaxUint32
)

// oldestStampedSet is the command set of the first release that stamps its entries with it.
const oldestStampedSet = 5

func removalsOf(index int) []mutant { return []mutant{{index, alwaysNew}, {index, alwaysOld}} }

// mutantsOf returns the mutants in which a gate is removed, or takes effect one command set early or late.
func mutantsOf(index int) []mutant {
	mutants := removalsOf(index)
	if since := allGates[index].since; since > oldestStampedSet {
		mutants = append(mutants, mutant{index, since - 1}, mutant{index, since + 1})
	}
	return mutants
}

// comparison is a use of a gate.
type comparison struct {
	gate int
	set  uint32
}

// trace replays a log, and returns its checksum and the comparisons that it has made.
func trace(steps [][]byte, covered coverage) (sum []byte, made map[comparison]bool, err error) {
	made = map[comparison]bool{}
	*gateHook = func(index int, set uint32) uint32 {
		made[comparison{index, set}] = true
		return allGates[index].since
	}
	defer func() { *gateHook = nil }()
	sum, err = replayLog(steps, covered)
	return sum, made, err
}

// changesAnyOf reports whether one of these comparisons has another result in the mutant.
func (m mutant) changesAnyOf(made map[comparison]bool) bool {
	for set := range uint32(CommandVersion + 1) {
		if made[comparison{m.gate, set}] && (set >= m.since) != (set >= allGates[m.gate].since) {
			return true
		}
	}
	return false
}

// failsOn reports whether the mutant misses a log's checksum.
func (m mutant) failsOn(steps [][]byte, covered coverage, want []byte) (fails bool) {
	*gateHook = func(index int, _ uint32) uint32 {
		if index == m.gate {
			return m.since
		}
		return allGates[index].since
	}
	defer func() {
		*gateHook = nil
		fails = recover() != nil || fails
	}()
	got, err := replayLog(steps, covered)
	return err != nil || !bytes.Equal(got, want)
}

// With the code of a release, whose command set you have added to corpora, the flag -record makes this test write that corpus first.
func TestRecordedLogsNoticeTheRemovalOfEachGate(t *testing.T) {
	testutil.Slow(t)
	if gateHook == nil {
		runWithGateHook(t)
		return
	}
	if *record {
		recordCorpus(t)
	}
	var survivors []mutant
	for i, g := range allGates {
		switch since := int(g.since); {
		case since <= corpora[0]: // TestRulesBeginWithTheSameCommandSetAsInTheirRelease covers the moves of these
			survivors = append(survivors, removalsOf(i)...)
		case since <= slices.Max(corpora): // later gates get their logs with their release
			survivors = append(survivors, mutantsOf(i)...)
		}
	}
	total := len(survivors)
	for _, corpus := range corpora {
		want := recordedChecksums(t, corpus)
		for i, steps := range recordedLogs(t, corpus) {
			got, made, err := trace(steps, everyState)
			assert.NoError(t, err)
			if !bytes.Equal(got, want[i]) {
				t.Fatalf("log %d of command set %d fails without any mutation", i, corpus)
			}
			survivors = slices.DeleteFunc(survivors, func(m mutant) bool {
				return m.changesAnyOf(made) && m.failsOn(steps, everyState, want[i])
			})
		}
	}
	t.Logf("the logs notice %d of %d mutants; there are %d gates", total-len(survivors), total, len(allGates))

	unprotected := map[string]bool{}
	for _, m := range survivors {
		g := allGates[m.gate]
		entry := g.name
		if unprotectedGates[entry] == "" && m.since < g.since {
			entry += ": new"
		}
		unprotected[entry] = true
		if unprotectedGates[entry] == "" {
			t.Errorf("%s: no recorded log notices if the gate %q begins with command set %d instead of %d; add one to targetedLogs, "+
				"and record the corpus with the code of its release", g.position, g.name, m.since, g.since)
		}
	}
	for name := range unprotectedGates {
		if !unprotected[name] {
			t.Errorf("the gate %q is gone or protected; remove it from unprotectedGates", name)
		}
	}
}

// runWithGateHook runs the test t in a build that has gateHook.
func runWithGateHook(t *testing.T) {
	args := []string{"test", "-vet=off", "-count=1", "-timeout=0", "-v", "-overlay", writeGateOverlay(t), "-run", "^" + t.Name() + "$", "."}
	out, err := exec.CommandContext(t.Context(), "go", append(args, fmt.Sprint("-record=", *record))...).CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("--- PASS: "+t.Name())) {
		t.Fatalf("the build with mutations: got %v, want the test to pass\n%s", err, out)
	}
	t.Logf("%s", out)
}

const hookPackage = "github.com/ha-dispatcher/ha-dispatcher/internal/gatehook" // it exists only in the overlay

const hookSource = `package gatehook

var Hook func(index int, set uint32) uint32

func Since(index int, set, since uint32) uint32 {
	if Hook == nil {
		return since
	}
	return Hook(index, set)
}
`

// writeGateOverlay returns the path of an overlay for the go command. It covers this package and all of the module that it imports.
func writeGateOverlay(t *testing.T) string {
	const format = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{end}}`
	paths, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", format, ".").Output()
	assert.NoError(t, err)
	finder := gateFinder{t: t, constants: gateConstants(t), count: map[string]int{}}
	sources := map[string]string{"../internal/gatehook/gatehook.go": hookSource}
	for path := range strings.Lines(string(paths)) {
		path = strings.TrimSpace(path)
		if source, changed := finder.addHooks(path); changed {
			sources[path] = source
		}
	}
	sources["gatehook_test.go"] = fmt.Sprintf("package fsm\nimport %q\nfunc init() { gateHook, allGates = &gatehook.Hook, %s }\n",
		hookPackage, strings.ReplaceAll(fmt.Sprintf("%#v", finder.gates), "fsm.gate", "gate"))

	dir, replaced := t.TempDir(), map[string]string{}
	for path, source := range sources {
		replaced[path] = filepath.Join(dir, fmt.Sprint(len(replaced), ".go"))
		assert.NoError(t, os.WriteFile(replaced[path], []byte(source), 0o600))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replaced})
	assert.NoError(t, err)
	path := filepath.Join(dir, "overlay.json")
	assert.NoError(t, os.WriteFile(path, overlay, 0o600))
	return path
}

// gateConstants returns the values of the gates in package commandset.
func gateConstants(t *testing.T) map[string]uint32 {
	file, err := parser.ParseFile(token.NewFileSet(), "../internal/commandset/commandset.go", nil, 0)
	assert.NoError(t, err)
	constants := map[string]uint32{}
	for node := range ast.Preorder(file) {
		if spec, ok := node.(*ast.ValueSpec); ok && strings.HasSuffix(spec.Names[0].Name, "Since") {
			value, err := strconv.ParseUint(spec.Values[0].(*ast.BasicLit).Value, 10, 32)
			assert.NoError(t, err)
			constants[spec.Names[0].Name] = uint32(value)
		}
	}
	return constants
}

// gateFinder collects the gates in source files.
type gateFinder struct {
	t         *testing.T
	constants map[string]uint32
	gates     []gate
	count     map[string]int // by name without the number
}

// addHooks returns the source of a file, with a call of the hook in place of the constant of each gate.
func (f *gateFinder) addHooks(path string) (source string, changed bool) {
	text, err := os.ReadFile(path)
	assert.NoError(f.t, err)
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, text, parser.SkipObjectResolution)
	assert.NoError(f.t, err)
	between := func(from, to token.Pos) []byte { return text[files.Position(from).Offset:files.Position(to).Offset] }

	var out bytes.Buffer
	copied := file.Name.End()
	fmt.Fprintf(&out, "%s; import %q", between(file.FileStart, copied), hookPackage)
	for _, declaration := range file.Decls {
		owner := filepath.Base(path)
		switch d := declaration.(type) {
		case *ast.FuncDecl:
			owner = d.Name.Name
		case *ast.GenDecl:
			if d.Tok == token.CONST {
				continue
			}
		}
		ast.Inspect(declaration, func(node ast.Node) bool {
			if name := f.constantIn(node); name != "" {
				f.t.Errorf("%s: use %s only on the right of < or >=, so that it can be mutated", files.Position(node.Pos()), name)
			}
			e, ok := node.(*ast.BinaryExpr)
			if !ok || (e.Op != token.LSS && e.Op != token.GEQ) || f.constantIn(e.Y) == "" {
				return true
			}
			set, constant := between(e.X.Pos(), e.X.End()), between(e.Y.Pos(), e.Y.End())
			fmt.Fprintf(&out, "%sgatehook.Since(%d, %s, %s)", between(copied, e.Y.Pos()), len(f.gates), set, constant)
			copied, changed = e.End(), true
			f.add(owner, f.constantIn(e.Y), files.Position(e.Pos()))
			return false
		})
	}
	out.Write(between(copied, file.FileEnd))
	return out.String(), changed
}

// constantIn returns the name of the gate's constant that node is, or "".
func (f *gateFinder) constantIn(node ast.Node) string {
	if selector, ok := node.(*ast.SelectorExpr); ok {
		node = selector.Sel
	}
	if name, ok := node.(*ast.Ident); ok && f.constants[name.Name] != 0 {
		return name.Name
	}
	return ""
}

func (f *gateFinder) add(owner, constant string, at token.Position) {
	name := owner + " " + constant
	f.count[name]++
	if f.count[name] > 1 {
		name = fmt.Sprint(name, " ", f.count[name])
	}
	f.gates = append(f.gates, gate{name, fmt.Sprint(filepath.Base(at.Filename), ":", at.Line), f.constants[constant]})
}
