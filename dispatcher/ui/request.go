package ui

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// pageRequest is one request for a page.
type pageRequest struct {
	*Pages
	r           *http.Request
	consistency dispatcher.Consistency
	view        *fsm.View
	members     api.Cluster
	title       string
	search      string    // content of the search field
	about       string    // the driver or application to which the page is limited
	often       bool      // the page has data that can change without a state change
	tagged      [3]string // the tags that some driver on the page has
}

// problem explains to users why a page cannot be shown.
type problem struct {
	Status int
	Text   string
	Hint   string
	Link   string // where to continue, relative to the root of the pages
	LinkTo string // text of the link
}

func (e *problem) Error() string { return e.Text }

// page returns a handler that renders the named template with the result of
// build.
func (p *Pages) page(name string, build func(*pageRequest) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v := &pageRequest{Pages: p, r: r, title: p.cfg.Title}
		status, use := http.StatusOK, name
		err := v.read()
		var body any
		if err == nil && r.Context().Err() == nil {
			body, err = build(v)
		}
		if r.Context().Err() != nil {
			return // the client is gone
		}
		if err != nil {
			why := v.explain(err)
			status, use, body, v.title = why.Status, "problem", why, http.StatusText(why.Status)
		}
		var out bytes.Buffer
		if err := templates()[use].ExecuteTemplate(&out, "layout", v.frame(use, body)); err != nil {
			p.cfg.Logger.Error("a page could not be rendered", "page", use, "error", err)
			http.Error(w, "the page could not be rendered; see the log of this node", http.StatusInternalServerError)
			return
		}
		h := w.Header()
		h.Set("Content-Type", "text/html; charset=utf-8")
		h.Set("Cache-Control", "no-cache, no-store, must-revalidate")
		send(w, r, status, out.Bytes())
	})
}

// compressors are reused, because each takes 800 KB.
var compressors = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

// send writes a response, compressed if possible, because open pages refresh often. Pages contain no secrets
// that the compressed length could reveal.
func send(w http.ResponseWriter, r *http.Request, status int, content []byte) {
	h := w.Header()
	h.Set("Vary", "Accept-Encoding")
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		var out bytes.Buffer
		z := compressors.Get().(*gzip.Writer)
		z.Reset(&out)
		_, _ = z.Write(content) // to memory
		_ = z.Close()
		compressors.Put(z)
		content = out.Bytes()
		h.Set("Content-Encoding", "gzip")
	}
	h.Set("Content-Length", strconv.Itoa(len(content)))
	w.WriteHeader(status)
	if r.Method != http.MethodHead {
		w.Write(content)
	}
}

// read gets the view for the whole page. If anything goes wrong, it uses the
// stale view of this node.
func (v *pageRequest) read() (err error) {
	ctx := v.r.Context()
	if v.view, err = v.d.View(ctx, dispatcher.Stale); err != nil {
		return err
	}
	if v.members, err = v.d.Cluster(ctx); err != nil {
		return err
	}
	parameters, err := query.ParseParameters(v.r.URL.RawQuery)
	if err != nil {
		return &problem{Status: http.StatusBadRequest, Text: "Invalid address: " + err.Error() + ".", Link: "./", LinkTo: "Back to Drivers"}
	}
	switch asked := parameters.Get("consistency"); asked {
	case "", "stale":
		v.consistency = dispatcher.Stale
		return nil
	case "linearizable":
		v.consistency = dispatcher.Linearizable
	default:
		return &problem{Status: http.StatusBadRequest,
			Text: "consistency must be 'linearizable' or 'stale', not '" + wording.Truncate(asked) + "'"}
	}
	fresh, err := v.d.View(ctx, dispatcher.Linearizable)
	if err != nil {
		v.consistency = dispatcher.Stale
		return &problem{
			Status: http.StatusServiceUnavailable,
			Text:   "The latest state needs the leader: " + err.Error(),
			Hint:   "Without the leader, the page shows what this node knows.",
			Link:   v.with("consistency", ""), LinkTo: "Show that",
		}
	}
	v.view = fresh
	return nil
}

// caller returns who has asked for the page. Without actions, the pages may be open to visitors who cannot reach
// the REST port, so only credentials show that they may change something.
func (v *pageRequest) caller() query.Caller {
	c := query.CallerOf(v.r.Context())
	if c.User == "" && !v.cfg.Actions {
		return query.Caller{}
	}
	return c
}

func (v *pageRequest) explain(err error) *problem {
	var p *problem
	switch {
	case errors.As(err, &p):
		return p
	case errors.Is(err, context.DeadlineExceeded):
		return &problem{Status: http.StatusServiceUnavailable, Text: "This took too long: " + err.Error(), Hint: "Reload the page."}
	}
	v.cfg.Logger.Error("a page could not be shown", "path", wording.Truncate(v.r.URL.Path), "error", err)
	return &problem{Status: http.StatusInternalServerError, Text: err.Error(), Hint: "See the log of the node."}
}

func (v *pageRequest) notFound() (any, error) {
	return nil, &problem{Status: http.StatusNotFound, Text: "There is no page " + wording.Truncate(v.r.URL.Path),
		Link: "./", LinkTo: "Back to Drivers"}
}

// root returns the relative link to the first page. All links are relative, so
// that the pages work behind a proxy under another path.
func (v *pageRequest) root() string {
	if depth := strings.Count(v.r.URL.Path, "/") - 1; depth > 0 && depth < 10 {
		return strings.Repeat("../", depth)
	}
	return "./"
}

// with returns the link to this page, relative to root, with one parameter
// changed; an empty value removes it.
func (v *pageRequest) with(name, value string) string {
	q := v.r.URL.Query()
	q.Del(name)
	if value != "" {
		q.Set(name, value)
	}
	path := strings.TrimPrefix(v.r.URL.EscapedPath(), "/")
	if path == "" {
		path = "./"
	}
	if len(q) == 0 {
		return path
	}
	return path + "?" + q.Encode()
}
