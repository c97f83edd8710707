package main

import "strings"

// inNewLines drops the findings in lines that the earlier files already had, in whichever of them.
// Each earlier line excuses one finding, so a copy counts as new.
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
