package ui

import (
	"html"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestThePageOfAnItemLeadsBackToItsSearch(t *testing.T) {
	b, cfg := newBackend(t), testConfig()
	b.schedules()
	cfg.Applications = someApps()
	p := b.pages(cfg)
	for kind, search := range map[string]string{"driver": "q=night&sort-drivers=-name", "schedule": "q=night", "app": "q=e%74l"} {
		list := "/" + kind + "s?" + search
		item := html.UnescapeString(between(t, getOK(t, p, list), `href="./`+kind+`?`, `"`))
		back := between(t, getOK(t, p, "/"+kind+"?"+item), `class="crumb"><a href=".`, `"`)
		assert.Equal(t, "the link back", html.UnescapeString(back), list)
		alone, _, _ := strings.Cut(item, "&")
		assert.Contains(t, getOK(t, p, "/"+kind+"?"+alone), `class="crumb"><a href="./`+kind+`s">`)
	}
}
