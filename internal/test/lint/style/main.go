// Style reports Go code that is hard to read, but only in lines that were written after a given commit.
// Lines that have merely moved or changed their indentation count as old. `make lint` runs it.
//
// Usage:
//
//	style COMMIT
package main

import (
	"fmt"
	"os"
	"strings"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: style COMMIT")
		os.Exit(2)
	}
	findings, err := check(".", os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, "style:", err)
		os.Exit(2)
	}
	for _, f := range findings {
		fmt.Println(f)
	}
	if len(findings) > 0 {
		os.Exit(1)
	}
}

// check returns the findings in the lines of the checkout at dir that were written after the commit.
func check(dir, commit string) ([]finding, error) {
	before, err := committedFiles(dir, commit)
	if err != nil {
		return nil, err
	}
	current, err := workingFiles(dir)
	if err != nil {
		return nil, err
	}
	var all []finding
	for _, file := range current {
		found, err := inspect(file)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return inNewLines(all, before), nil
}

// inNewLines returns the findings whose lines appear in none of the earlier files. Lines are compared without white
// space. Each earlier line excuses only one finding, so a moved line counts as old, but a copied line counts as new.
func inNewLines(findings []finding, earlier []source) []finding {
	type place struct{ path, text string }
	inFile := make(map[place]int)
	anywhere := make(map[string]int)
	for _, file := range earlier {
		for line := range strings.Lines(file.text) {
			text := withoutSpace(line)
			inFile[place{file.path, text}]++
			anywhere[text]++
		}
	}

	// Lines that have stayed in their file go first, so that the copy is reported and not the original.
	var movedOrNew []finding
	for _, f := range findings {
		here := place{f.path, withoutSpace(f.text)}
		if inFile[here] == 0 {
			movedOrNew = append(movedOrNew, f)
			continue
		}
		inFile[here]--
		anywhere[here.text]--
	}

	var written []finding
	for _, f := range movedOrNew {
		text := withoutSpace(f.text)
		if anywhere[text] == 0 {
			written = append(written, f)
			continue
		}
		anywhere[text]--
	}
	return written
}

// withoutSpace removes what gofmt changes when a line moves or gets new neighbors.
func withoutSpace(line string) string { return strings.Join(strings.Fields(line), "") }
