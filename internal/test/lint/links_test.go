package lint

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	relativeLink = regexp.MustCompile(`\]\(([^):\s]+)\)`)
	notInAnchor  = regexp.MustCompile(`[^\w -]`)
)

func TestLinksInTheManualHaveTargets(t *testing.T) {
	r := openRepository(t)
	for _, page := range r.pages(t) {
		for _, link := range r.brokenLinks(t, page, r.read(t, page)) {
			t.Errorf("%s links to %s, which does not exist", page, link)
		}
	}
	checkPlanted(t, func(text string) []string { return r.brokenLinks(t, "docs/runbooks.md", text) }, map[string]string{
		"[a](#back-up) [b](../README.md)": "",
		"[a](#back-down)":                 "#back-down",
		"[a](operations.md#back-down)":    "operations.md#back-down",
		"[a](CHANGELOG.md)":               "CHANGELOG.md",
	})
}

func TestTheIndexListsEveryPage(t *testing.T) {
	r := openRepository(t)
	index := r.read(t, "docs/README.md")
	for _, page := range r.pages(t) {
		name, inManual := strings.CutPrefix(page, "docs/")
		if inManual && name != "README.md" && !strings.Contains(index, "]("+name+")") {
			t.Errorf("docs/README.md does not link to %s", name)
		}
	}
}

func (r repository) brokenLinks(t *testing.T, page, text string) []string {
	t.Helper()
	links := captures(relativeLink, codeSpan.ReplaceAllString(prose(text), ""))
	return slices.DeleteFunc(links, func(link string) bool {
		if strings.HasPrefix(link, "#") {
			return r.resolves(t, page+link)
		}
		return r.resolves(t, path.Join(path.Dir(page), link))
	})
}

// resolves reports whether a link from the root of the repository has a target.
func (r repository) resolves(t *testing.T, link string) bool {
	t.Helper()
	file, anchor, _ := strings.Cut(link, "#")
	if _, err := fs.Stat(r.root, file); err != nil || anchor == "" {
		return err == nil
	}
	for line := range strings.Lines(prose(r.read(t, file))) {
		if strings.HasPrefix(line, "#") && anchorOf(strings.Trim(line, "# \n")) == anchor {
			return true
		}
	}
	return false
}

func anchorOf(heading string) string {
	return strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}
