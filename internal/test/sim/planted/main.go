// Planted shows that the simulations find bugs. It applies each patch in a testdata/bugs folder, runs TestSimulation
// of that package or the test in the patch's "Test:" line, and fails unless the simulation reports what the patch's
// "Expect:" line says. The checkout stays as it is. Run it from the repository's root, with `make planted`.
package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

func main() {
	only := flag.String("run", "", "use only the patches whose paths match this pattern")
	timeout := flag.Duration("time", 15*time.Minute, "how long the simulation may search for each bug")
	flag.Parse()
	log.SetFlags(0)
	pattern, err := regexp.Compile(*only)
	if err != nil {
		log.Fatal(err)
	}
	bugs, err := findBugs()
	if err != nil {
		log.Fatal(err)
	}
	var names []string
	for _, b := range bugs {
		names = append(names, b.name())
	}
	bugs = slices.DeleteFunc(bugs, func(b bug) bool { return !pattern.MatchString(b.path) })
	if len(bugs) == 0 {
		log.Fatalf("no bug matches %q; choose among %s", *only, strings.Join(names, ", "))
	}
	found := 0
	for _, b := range bugs {
		report, err := b.search(*timeout)
		if err == nil {
			found++
		}
		fmt.Printf("%-28s %v\n", b.name(), cmp.Or[any](err, report))
	}
	fmt.Printf("the simulations found %d of %d bugs\n", found, len(bugs))
	if found < len(bugs) {
		os.Exit(1)
	}
}

// bug is a planted bug: a patch that a simulation must detect.
type bug struct {
	path     string // the patch file, relative to the repository's root
	pkg      string // the package whose simulation must detect the bug
	test     string // the simulation, which is usually TestSimulation
	patch    []byte
	expected *regexp.Regexp // matches the failure that the bug must cause
}

func (b bug) name() string { return strings.TrimSuffix(filepath.Base(b.path), ".patch") }

var (
	// testLine, expectLine and fileLine match lines of a patch. seedLine and failureLine match the output of go test.
	testLine    = regexp.MustCompile(`(?m)^Test: (\w+)$`)
	expectLine  = regexp.MustCompile(`(?m)^Expect: (.+)$`)
	fileLine    = regexp.MustCompile(`(?m)^--- a/(.+)$`)
	seedLine    = regexp.MustCompile(`(?m)^=== RUN .*seed=`)
	failureLine = regexp.MustCompile(`(?m)(?:simulation failed|check failed|^panic): (.+)$`)
)

// findBugs reads all patches in the testdata/bugs directories below the working directory.
func findBugs() (bugs []bug, err error) {
	err = filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		pkg, _, found := strings.Cut(path, "/testdata/bugs/")
		if err != nil || !found {
			return err
		}
		b := bug{path: path, pkg: "./" + pkg, test: "TestSimulation"}
		if b.patch, err = os.ReadFile(path); err != nil {
			return err
		}
		if line := testLine.FindSubmatch(b.patch); line != nil {
			b.test = string(line[1])
		}
		line := expectLine.FindSubmatch(b.patch)
		if line == nil {
			return fmt.Errorf("%s needs a line with \"Expect: \" and a pattern for the failure", path)
		}
		b.expected, err = regexp.Compile(string(line[1]))
		bugs = append(bugs, b)
		return err
	})
	return bugs, err
}

// plant writes patched copies of the affected files into dir, and returns the path of a file for go's -overlay flag.
// The overlay makes the compiler use the copies, so the checkout is never modified.
func (b bug) plant(dir string) (string, error) {
	copies := make(map[string]string)
	for _, line := range fileLine.FindAllSubmatch(b.patch, -1) {
		file := string(line[1])
		copies[file] = filepath.Join(dir, file)
		source, err := os.ReadFile(file)
		if err := errors.Join(err, os.MkdirAll(filepath.Dir(copies[file]), 0o700), os.WriteFile(copies[file], source, 0o600)); err != nil {
			return "", err
		}
	}
	apply := exec.Command("git", "-C", dir, "apply", "-C1") // -C1 tolerates changes to all but the nearest context
	apply.Stdin = bytes.NewReader(b.patch)
	if out, err := apply.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%s does not apply; plant its bug again, and replace its diff with that of `git diff`: %w\n%s", b.path, err, out)
	}
	overlay := filepath.Join(dir, "overlay.json")
	data, err := json.Marshal(map[string]any{"Replace": copies})
	return overlay, errors.Join(err, os.WriteFile(overlay, data, 0o600))
}

// search runs the simulation with the bug planted, on one seed after another until the timeout. It describes the first
// failure, or returns an error if there is none or if it is not the expected one.
func (b bug) search(timeout time.Duration) (string, error) {
	dir, err := os.MkdirTemp("", "planted")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	overlay, err := b.plant(dir)
	if err != nil {
		return "", err
	}
	test := exec.Command("go", "test", "-overlay", overlay, "-vet=off", "-count=1", "-v", "-failfast", "-timeout=0",
		"-run=^"+b.test+"$", b.pkg)
	test.Env = append(os.Environ(), "SEED="+cmp.Or(os.Getenv("SEED"), "1"), "TIME="+timeout.String(), "TMPDIR="+dir)
	out, err := test.CombinedOutput()
	seeds := max(1, len(seedLine.FindAll(out, -1))) // a scenario has one, which it does not print
	// A test that passes has missed the bug. One that fails without a failure line has not run, as after a compile
	// error.
	switch failure := failureLine.FindSubmatch(out); {
	case err == nil:
		return "", fmt.Errorf("MISSED in %d seeds", seeds)
	case failure == nil:
		return "", fmt.Errorf("NOT RUN: %w\n%s", err, out)
	case !b.expected.Match(failure[1]):
		return "", fmt.Errorf("UNEXPECTED after %d seeds: %s", seeds, failure[1])
	default:
		return fmt.Sprintf("found after %d seeds: %.100s", seeds, failure[1]), nil
	}
}
