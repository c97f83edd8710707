package lifecycle

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// Mermaid returns the table as a state diagram, which is the same on every call.
// Names are escaped where Mermaid needs it.
func (t *Table[S, E]) Mermaid() string {
	var b strings.Builder
	b.WriteString("stateDiagram-v2\n")
	if len(t.states) == 0 { // the zero Table
		return b.String()
	}
	states, events := displayNames(t.states), displayNames(t.events)
	ids := mermaidIDs(states)
	for i, id := range ids {
		if id != states[i] {
			fmt.Fprintf(&b, "    state \"%s\" as %s\n", mermaidLabel(states[i]), id)
		}
	}
	fmt.Fprintf(&b, "    [*] --> %s\n", ids[0]) // state 0 is the initial one
	for _, a := range slices.SortedStableFunc(slices.Values(t.arrows), func(x, y arrow) int {
		return cmp.Or(cmp.Compare(ids[x.from], ids[y.from]), cmp.Compare(mermaidLabel(events[x.on]), mermaidLabel(events[y.on])))
	}) {
		fmt.Fprintf(&b, "    %s --> %s: %s\n", ids[a.from], ids[a.to], mermaidLabel(events[a.on]))
	}
	return b.String()
}

// mermaidReserved are the words, in lower case, that can't identify a state.
var mermaidReserved = []string{
	"accdescr", "acctitle", "as", "class", "classdef", "click", "default", "end", "hide", "href", "note",
	"root", "root_end", "root_start", "scale", "state", "statediagram", "style",
}

// mermaidIDs returns an identifier for each state: its name if Mermaid accepts it, or else a generated one
// that doesn't collide with any name.
func mermaidIDs(names []string) []string {
	taken := make(map[string]bool)
	for _, name := range names {
		taken[name] = true
	}
	ids, lastNumber := slices.Clone(names), 0
	for i, name := range names {
		oneWord := !strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII || r == ' ' || r == '-' })
		if oneWord && mermaidLabel(name) == name && !slices.Contains(mermaidReserved, strings.ToLower(name)) {
			continue
		}
		// ids[i] starts as the state's own name, which is taken, so the loop runs at least once.
		for taken[ids[i]] {
			lastNumber++
			ids[i] = "s" + strconv.Itoa(lastNumber)
		}
	}
	return ids
}

// mermaidLabel returns name with entity codes in place of anything that Mermaid could mistake for its own syntax,
// Markdown or HTML. Letters and digits stay, as does a space, a hyphen or an underscore between two of them. An empty
// name becomes an escaped space.
func mermaidLabel(name string) string {
	const keyword = "direction" // Mermaid looks for it anywhere in a line
	runes := []rune(cmp.Or(name, " "))
	inWord := func(i int) bool {
		return i >= 0 && i < len(runes) && unicode.In(runes[i], unicode.Letter, unicode.Mark, unicode.Digit)
	}
	var b strings.Builder
	for i, r := range runes {
		joinsWords := strings.ContainsRune(" -_", r) && inWord(i-1) && inWord(i+1)
		startsKeyword := strings.EqualFold(string(runes[i:min(i+len(keyword), len(runes))]), keyword)
		if joinsWords || (inWord(i) && !startsKeyword) {
			b.WriteRune(r)
		} else {
			fmt.Fprintf(&b, "#%d;", r)
		}
	}
	return b.String()
}
