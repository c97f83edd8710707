package simulation

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	notProse    = regexp.MustCompile(`(?m)^(#.*|    .*|\|.*\n\|---.*)$`) // headings, commands, and the heads of tables
	blockStart  = regexp.MustCompile(`\n(\n|- |\d\. |\| )`)
	link        = regexp.MustCompile(`\[([^]]*)]\([^)]*\)`)
	quotedLines = regexp.MustCompile(`(?m)^# > .*(\n#   .*)*`)
)

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// sentencesIn returns the sentences of Markdown, without links and emphasis. Items and rows count as paragraphs.
func sentencesIn(text string) (all []string) {
	text = notProse.ReplaceAllString(text, "")
	text = link.ReplaceAllString(text, "$1")
	text = strings.ReplaceAll(text, "*", "")
	for _, block := range blockStart.Split(strings.ReplaceAll(text, "\n\n", "\n\n\n"), -1) {
		for sentence := range strings.SplitAfterSeq(oneLine(block), ". ") {
			if sentence = strings.Trim(sentence, "| "); sentence != "" {
				all = append(all, sentence)
			}
		}
	}
	return all
}

// manualsRule returns the sentences of the manual about guarantees and about who waits for whom, and their details in the planner's design.
func manualsRule(t *testing.T) []string {
	t.Helper()
	const docs = "../../../docs/"
	_, sharing, _ := strings.Cut(read(t, docs+"sharing.md"), "## Guarantee capacity\n")
	sharing, _, _ = strings.Cut(sharing, "## Agents and free resources\n")
	_, rules, _ := strings.Cut(read(t, docs+"reference/queue-rules.md"), "## Guarantees\n")
	_, details, _ := strings.Cut(read(t, "../DESIGN.md"), "## Details of the rule\n")
	return sentencesIn(sharing + rules + details)
}

func TestScenariosQuoteEverySentenceOfTheRule(t *testing.T) {
	const exceptions = "testdata/without-scenario.txt"
	rule := manualsRule(t)
	quoted := make(map[string]bool)
	for _, path := range append(scenarioFiles(t), exceptions) {
		for _, lines := range quotedLines.FindAllString(read(t, path), -1) {
			quote := oneLine(strings.ReplaceAll(strings.TrimPrefix(lines, "# > "), "\n#", ""))
			if !slices.Contains(rule, quote) {
				t.Errorf("%s quotes a sentence that is not in the manual:\n# > %s", path, quote)
			}
			quoted[quote] = true
		}
	}
	for _, sentence := range rule {
		if !quoted[sentence] {
			t.Errorf("quote this sentence in a scenario, or say in %s why it has none:\n# > %s", exceptions, sentence)
		}
	}
}
