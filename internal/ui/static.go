package ui

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"html/template"
	"io/fs"
	"net/http"
	"sync"
)

// The templates, the style sheet and the scripts are embedded in the program. This file parses the templates, and
// serves the other files.

//go:embed templates/*.html
var templateFiles embed.FS

//go:embed static
var staticFiles embed.FS

// templates returns the template of each page by name. Every page defines "body", so each needs its own clone of the
// layout. The templates are parsed on first use, so that client commands start faster.
var templates = sync.OnceValue(func() map[string]*template.Template {
	layout := template.Must(template.New("").Funcs(template.FuncMap{
		// grouped formats an integer with thousands separators.
		"grouped": func(n any) string {
			switch n := n.(type) {
			case uint64:
				return withCommas(n)
			case int:
				return withCommas(n)
			}
			return ""
		},
		"static":    staticURL,
		"column":    func(i int) string { return columns[i] },
		"tagColumn": func(i int) string { return tagColumns[i] },
	}).ParseFS(templateFiles, "templates/layout.html", "templates/parts.html", "templates/logs.html"))
	pages := make(map[string]*template.Template)
	for _, name := range []string{
		"index", "drivers", "driver", "timeline", "schedules", "schedule", "apps", "app", "queues", "usage", "agents", "cluster", "problem",
	} {
		page := template.Must(layout.Clone())
		pages[name] = template.Must(page.ParseFS(templateFiles, "templates/"+name+".html"))
	}
	return pages
})

// columns names the columns of a rowTable, in the order of rowTable.Heads. Each name is both a CSS class and a key of
// rowOrders.
var columns = [...]string{"state", "id", "name", "detail", "resources", "since"}

// tagColumns names the columns of rowTable.Tags. Each name is a key of rowOrders.
var tagColumns = [...]string{"queue", "user", "labels"}

// staticAsset is a file that is served under /static/.
type staticAsset struct {
	content []byte
	mime    string
	etag    string // hash of the content
}

// staticAssets holds the served files by name. A file may be the concatenation of several embedded ones.
var staticAssets = func() map[string]staticAsset {
	files := make(map[string]staticAsset)
	add := func(name, mime string, parts ...string) {
		var content []byte
		for _, part := range parts {
			text, err := fs.ReadFile(staticFiles, "static/"+part)
			if err != nil {
				panic(err) // the file is embedded in the program
			}
			content = append(content, text...)
		}
		sum := sha256.Sum256(content)
		files[name] = staticAsset{content, mime, hex.EncodeToString(sum[:8])}
	}
	add("style.css", "text/css; charset=utf-8", "style.css")
	add("icon.svg", "image/svg+xml", "icon.svg")
	const script = "text/javascript; charset=utf-8"
	add("page.js", script, "logs.js", "actions.js")
	add("live.js", script, "htmx.min.js", "live.js")
	return files
}()

// staticURL returns the URL of a file, relative to the root of the pages. It
// changes with the content, so browsers may cache the file forever.
func staticURL(name string) string { return "static/" + name + "?v=" + staticAssets[name].etag }

// serveStatic serves one of staticAssets. Only a URL with the file's current hash may be cached without revalidation;
// any other may come from a page of a different release.
func serveStatic(w http.ResponseWriter, r *http.Request) {
	f, found := staticAssets[r.PathValue("file")]
	if !found {
		http.NotFound(w, r)
		return
	}
	h := w.Header()
	h.Set("Etag", `"`+f.etag+`"`)
	if r.URL.Query().Get("v") == f.etag {
		h.Set("Cache-Control", "public, max-age=31536000, immutable")
	} else {
		h.Set("Cache-Control", "no-cache")
	}
	if r.Header.Get("If-None-Match") == `"`+f.etag+`"` {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	h.Set("Content-Type", f.mime)
	writeResponse(w, r, http.StatusOK, f.content)
}
