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
	now, err := workingFiles(dir)
	if err != nil {
		return nil, err
	}
	var all []finding
	for _, file := range now {
		found, err := inspect(file)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return inNewLines(all, before), nil
}
