package lint

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// everCited lists what the messages, help, configuration files and Go documentation of any release cite.
// Users have copies of those, so a line stays once it has been released. Only a page that nothing but comments have
// cited may move, because the sources of each release come with their own manual.
const everCited = "internal/test/lint/testdata/citations.txt"

var (
	// citation matches a page of the manual, with a quoted heading before it, or an anchor or a heading after it.
	citation = regexp.MustCompile(`(?:["']([A-Z][\w ',-]+)\\?["'] in )?(docs/[\w/-]+\.md)(?:#([\w-]+)|, ["']?([A-Z][\w -]+))?`)
	// lineBreak matches what interrupts a sentence in a string or a comment.
	lineBreak = regexp.MustCompile(`" ?\+\s*"|\n\s*(?:// |# )?`)
)

func TestSectionsThatReleasesCiteStillExist(t *testing.T) {
	r := openRepository(t)
	for link := range strings.FieldsSeq(r.read(t, everCited)) {
		if !r.resolves(t, link) && !r.forwards(t, link) {
			t.Errorf("a release cites %s: keep the page, and the heading or a link to its new place", link)
		}
	}
}

func TestSectionsThatMessagesCiteExist(t *testing.T) {
	r := openRepository(t)
	recorded := strings.Fields(r.read(t, everCited))
	for _, file := range r.productFiles() {
		for _, link := range citations(r.read(t, file)) {
			if !r.resolves(t, link) {
				t.Errorf("%s cites %s, which does not exist", file, link)
			} else if !slices.Contains(recorded, link) {
				t.Errorf("%s cites %s: add it to %s", file, link, everCited)
			}
		}
	}
	checkPlanted(t, citations, map[string]string{
		`see docs/gone.md.`:                          "docs/gone.md",
		`see docs/a.md#gone.`:                        "docs/a.md#gone",
		"follow 'Long\ngone' in docs/a.md":           "docs/a.md#long-gone",
		`"follow \"Mesos' gone\" " + "in docs/a.md"`: "docs/a.md#mesos-gone",
		`(docs/a.md, Long gone)`:                     "docs/a.md#long-gone",
		`docs/a.md, "Long gone", has the steps`:      "docs/a.md#long-gone",
	})
}

// forwards reports whether the page of a section that has moved links to its new place.
func (r repository) forwards(t *testing.T, link string) bool {
	t.Helper()
	page, anchor, _ := strings.Cut(link, "#")
	return r.resolves(t, page) && strings.Contains(r.read(t, page), ".md#"+anchor+")")
}

// citations returns the parts of the manual that a source file cites, as links.
func citations(source string) (links []string) {
	source = strings.ReplaceAll(source, "' in the manual", "' in docs/runbooks.md")
	if !strings.Contains(source, "docs/") {
		return nil
	}
	source = strings.Join(strings.Fields(lineBreak.ReplaceAllString(source, " ")), " ")
	for _, match := range citation.FindAllStringSubmatch(source, -1) {
		anchor := anchorOf(cmp.Or(match[1], match[3], match[4]))
		links = append(links, strings.TrimSuffix(match[2]+"#"+anchor, "#"))
	}
	return links
}
