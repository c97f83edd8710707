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

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// Every page is served in the same three steps; see pageHandler. loadState takes one view of the state, so that all
// parts of the page agree. The page's own method, such as driversPage, turns the view into a body. The page's template
// then renders the body inside the common layout.
//
// The templates read the exported fields and methods of the bodies by name, so the compiler does not check these uses.

// pageRequest holds the state of one request for a page. Only the request's goroutine uses it.
type pageRequest struct {
	*Pages
	req *http.Request

	// Set by loadState.
	consistency dispatcher.Consistency
	view        *fsm.View // as the visitor may see it; nil if the state could not be read
	cluster     api.Cluster

	// Set while the body is built, and read by layoutData. They are not results of the page's method, because an error page
	// keeps the subject and the refresh rate of the page that has failed, and all tables of a page share tagHeads.
	title         string
	search        string            // content of the search field
	subject       string            // if set, only changes to this driver or application refresh the page
	refreshOften  bool              // the page has data that can change without a state change
	impossibleWhy map[string]string // by driver ID; set by stuckCriteria and fillStuck
	tagHeads      [3]string         // heading of each tag column; "" until a driver on the page has such a tag
}

// pageError is an error that is meant for the visitor. The template "problem" renders it in place of the page.
type pageError struct {
	Status int // HTTP status code
	Text   string
	Hint   string // optional advice
	Link   string // where to continue, relative to the root of the pages
	LinkTo string // text of the link
}

// Error implements error.
func (e *pageError) Error() string { return e.Text }

// pageHandler returns a handler that calls build and renders the result with the named template. If loading the state
// or build fails, it renders an error page instead.
func (p *Pages) pageHandler(name string, build func(*pageRequest) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		pr := &pageRequest{Pages: p, req: r, title: defaultTitle}
		status, templateName := http.StatusOK, name
		err := pr.loadState()
		var body any
		if err == nil && r.Context().Err() == nil {
			body, err = build(pr)
		}
		if r.Context().Err() != nil {
			return // the client is gone
		}
		if err != nil {
			pageErr := pr.toPageError(err)
			status, pr.title = pageErr.Status, http.StatusText(pageErr.Status)
			templateName, body = "problem", pageErr
		}
		// Render into a buffer, so that a failing template can still change the status code.
		var out bytes.Buffer
		if err := templates()[templateName].ExecuteTemplate(&out, "layout", pr.layoutData(templateName, body)); err != nil {
			p.cfg.Logger.Error("a page could not be rendered", "page", templateName, "error", err)
			http.Error(w, "the page could not be rendered; see the log of this node", http.StatusInternalServerError)
			return
		}
		h := w.Header()
		h.Set("Content-Type", "text/html; charset=utf-8")
		h.Set("Cache-Control", "no-cache, no-store, must-revalidate")
		writeResponse(w, r, status, out.Bytes())
	})
}

// loadState reads the state and the cluster's status, with the consistency that the request asks for. It takes the
// stale view first, so that the layout of an error page can still show the cluster's health if the parameters are
// invalid or there is no leader.
func (pr *pageRequest) loadState() (err error) {
	if pr.view, err = pr.viewFor(pr.req, dispatcher.Stale); err != nil {
		return err
	}
	if pr.cluster, err = pr.source.Cluster(pr.req.Context()); err != nil {
		return err
	}
	parameters, err := query.ParseParameters(pr.req.URL.RawQuery)
	if err != nil {
		return &pageError{Status: http.StatusBadRequest, Text: "Invalid address: " + err.Error() + ".",
			Link: "./", LinkTo: "Back to Drivers"}
	}
	switch consistency := parameters.Get("consistency"); consistency {
	case "", "stale":
		pr.consistency = dispatcher.Stale
		return nil
	case "linearizable":
		pr.consistency = dispatcher.Linearizable
	default:
		return &pageError{Status: http.StatusBadRequest,
			Text: "consistency must be 'linearizable' or 'stale', not '" + wording.Truncate(consistency) + "'"}
	}
	fresh, err := pr.viewFor(pr.req, dispatcher.Linearizable)
	if err != nil {
		pr.consistency = dispatcher.Stale
		return &pageError{
			Status: http.StatusServiceUnavailable,
			Text:   "The latest state needs the leader: " + err.Error(),
			Hint:   "Without the leader, the page shows what this node knows.",
			Link:   pr.linkWith("consistency", ""), LinkTo: "Show that",
		}
	}
	pr.view = fresh
	return nil
}

// toPageError converts any error into one that can be rendered. It logs unexpected errors.
func (pr *pageRequest) toPageError(err error) *pageError {
	switch pageErr, ok := errors.AsType[*pageError](err); {
	case ok:
		return pageErr
	case errors.Is(err, context.DeadlineExceeded):
		return &pageError{Status: http.StatusServiceUnavailable, Text: "This took too long: " + err.Error(), Hint: "Reload the page."}
	}
	pr.cfg.Logger.Error("a page could not be shown", "path", wording.Truncate(pr.req.URL.Path), "error", err)
	return &pageError{Status: http.StatusInternalServerError, Text: err.Error(), Hint: "See the log of the node."}
}

// notFoundPage handles the paths that no other page matches.
func (pr *pageRequest) notFoundPage() (any, error) {
	return nil, &pageError{Status: http.StatusNotFound, Text: "There is no page " + wording.Truncate(pr.req.URL.Path),
		Link: "./", LinkTo: "Back to Drivers"}
}

// redactor returns the redactor that hides the secrets in a submission.
func (pr *pageRequest) redactor() query.Redactor {
	return dispatcher.SpecRedactor(pr.source.Redaction())
}

// layoutData is the argument of the template "layout", which draws what all pages have in common.
type layoutData struct {
	Name    string // the template's name
	Title   string
	Root    string            // relative link to the first page, the prefix of all other links
	Search  string            // content of the search field
	List    string            // on the page of one item, the link back to its list
	HasApps bool              // this node hosts applications
	Runs    bool              // there are schedules
	Agents  bool              // this node lists agents
	Node    string            // the node that serves the page
	Visitor query.Caller      // User is set if somebody is logged in
	Login   string            // link that asks for a token
	Invite  bool              // the visitor gets more by logging in
	Private bool              // some queue is hidden from the visitor
	Orders  map[string]string // the sort parameters, which a search keeps
	Alerts  []alert
	Health  health
	Read    freshness
	Foot    footer
	Style   string // URL of the style sheet, relative to Root
	Icon    string // URL of the icon, relative to Root
	Live    liveUpdates
	Body    any // read by the page's own template
}

// freshness describes how current the page is, and which node served it.
type freshness struct {
	Node, Leader string
	Leads        bool // Node is the leader
	Stale        bool // the page shows the node's local state
	At           timestamp
	Other        string // link to the same page with the other consistency
}

// footer holds the program's version and the time zone of the page.
type footer struct{ Version, Zone string }

// layoutData wraps the body of the named page. It must be called after the body has been built, which sets the title
// and the subject.
func (pr *pageRequest) layoutData(name string, body any) layoutData {
	now := pr.cfg.Clock().In(pr.cfg.Location)
	data := layoutData{
		Name: name, Title: pr.title, Root: pr.root(), Search: pr.search, List: pr.listLink(name + "s"),
		HasApps: pr.cfg.Applications != nil, Agents: pr.cfg.Agents != nil, Private: pr.hidesQueues(), Body: body,
		Foot:  footer{Version: pr.cfg.Version, Zone: now.Format("MST (UTC-07:00)")},
		Style: staticURL("style.css"), Icon: staticURL("icon.svg"), Live: pr.liveUpdates(), Orders: pr.sortParams(),
		Node: pr.cfg.NodeID, Visitor: pr.visitor(), Login: pr.loginLink(), Invite: pr.loginGivesMore(),
	}
	if pr.view == nil {
		return data
	}
	data.Alerts = pr.alerts()
	data.Health = pr.health()
	data.Runs = pr.view.HasSchedules()
	data.Read = freshness{
		Node: pr.cfg.NodeID, Leader: pr.cluster.Leader, Leads: pr.cluster.Leader != "" && pr.cluster.Leader == pr.cfg.NodeID,
		Stale: pr.consistency == dispatcher.Stale, At: pr.timeAt(now.UnixMilli()),
	}
	if data.Read.Stale {
		data.Read.Other = pr.linkWith("consistency", "linearizable")
	} else {
		data.Read.Other = pr.linkWith("consistency", "")
	}
	return data
}

// compressors lets responses reuse gzip writers, because each one allocates 800 KB.
var compressors = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

// writeResponse writes content, compressed if the client accepts that, because open pages refresh often. Pages contain
// no credentials that the compressed length could reveal.
func writeResponse(w http.ResponseWriter, r *http.Request, status int, content []byte) {
	h := w.Header()
	h.Set("Vary", "Accept-Encoding")
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		var out bytes.Buffer
		z := compressors.Get().(*gzip.Writer)
		z.Reset(&out)
		_, _ = z.Write(content) // writing to a buffer cannot fail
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
