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

func (v *pageRequest) redactor() query.Redactor { return dispatcher.SpecRedactor(v.d.Redaction()) }

// frame contains what all pages have in common.
type frame struct {
	Name    string // of the template
	Title   string
	Root    string
	Search  string
	HasApps bool              // this node hosts applications
	Runs    bool              // there are schedules
	Agents  bool              // this node lists agents
	Login   string            // link for visitors who get more buttons if they log in
	Orders  map[string]string // the sort parameters, which a search keeps
	Alerts  []alert
	Health  health
	Read    freshness
	Foot    foot
	Style   string
	Icon    string
	Live    live
	Body    any
}

// freshness describes how current the page is.
type freshness struct {
	Node, Leader string
	Leads        bool
	Stale        bool
	At           stamp
	Other        string // the same page with the other consistency
}

type foot struct{ Version, Zone string }

func (v *pageRequest) frame(name string, body any) frame {
	now := v.cfg.Clock().In(v.cfg.Location)
	f := frame{
		Name: name, Title: v.title, Root: v.root(), Search: v.search, HasApps: v.cfg.Applications != nil, Agents: v.cfg.Agents != nil, Body: body,
		Foot:  foot{Version: v.cfg.Version, Zone: now.Format("MST (UTC-07:00)")},
		Style: staticURL("style.css"), Icon: staticURL("icon.svg"), Live: v.live(), Orders: v.orders(),
	}
	if v.cfg.Actions && v.actor().User == "" && !v.mayOperate() {
		f.Login = v.loginLink()
	}
	if v.view == nil {
		return f
	}
	f.Alerts, f.Health, f.Runs = v.alerts(), v.health(), v.view.HasSchedules()
	f.Read = freshness{
		Node: v.cfg.NodeID, Leader: v.members.Leader, Leads: v.members.Leader != "" && v.members.Leader == v.cfg.NodeID,
		Stale: v.consistency == dispatcher.Stale, At: v.at(now.UnixMilli()),
	}
	if f.Read.Stale {
		f.Read.Other = v.with("consistency", "linearizable")
	} else {
		f.Read.Other = v.with("consistency", "")
	}
	return f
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
