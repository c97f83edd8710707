package rest

import (
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// This file has the responses that a person reads in a browser's window, in place of JSON.

// isNavigation reports whether a browser will show the response. It looks for XHTML in the Accept header, because
// Java's HTTP client asks for text/html too.
func (x *exchange) isNavigation() bool {
	return x.r.Method == http.MethodGet && !x.route.spark && strings.Contains(x.r.Header.Get("Accept"), "application/xhtml+xml")
}

// errorPage takes a title and a message. It cannot use the web UI's style sheet, which needs a token too.
const errorPage = `<!DOCTYPE html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark"><title>%[1]s</title>
<style>body { font: 1rem/1.5 system-ui, sans-serif; max-width: 36rem; margin: 4rem auto; padding: 0 1rem; }</style>
<main><p>ha-dispatcher</p><h1>%[1]s</h1><p>%[2]s</p><p><a href="">Try again</a></p></main></html>
`

// replyErrorPage sends f as a page.
func (x *exchange) replyErrorPage(f *failure) {
	title, message := http.StatusText(f.status), f.message
	if f.status == http.StatusUnauthorized {
		title, message = "Log in", "Enter a token as the password, with any user name or none. An operator can create one for you."
		if x.badToken {
			message = f.message + " " + message
		}
	}
	x.w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'")
	x.replyAs([]string{"text/html; charset=utf-8"}, f.status, fmt.Appendf(nil, errorPage, title, html.EscapeString(message)))
}

// OutputAsText returns a handler for the routes of output that responds with text. Unlike their raw form, it includes the
// rotated files, and it says in the text itself where something is missing, because a browser shows no headers.
func (s *Server) OutputAsText() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		r.Header.Set("Accept", r.Header.Get("Accept")+", "+api.LogChunksType)
		text := &chunkDecoder{ResponseWriter: w}
		defer func() {
			if text.open { // the handler is aborting the response
				fmt.Fprint(w, "\n[the rest could not be read: load this page again]\n")
				_ = http.NewResponseController(w).Flush()
			}
		}()
		s.ServeHTTP(text, r)
	})
}

// chunkDecoder turns a response of api.LogChunk into text, and passes any other on. Each write must be one chunk.
type chunkDecoder struct {
	http.ResponseWriter
	open bool // the chunks have begun, and their last one has yet to come
}

// http.ResponseController looks for this method.
var _ interface{ Unwrap() http.ResponseWriter } = (*chunkDecoder)(nil)

func (w *chunkDecoder) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *chunkDecoder) WriteHeader(status int) {
	if w.open = w.Header().Get("Content-Type") == api.LogChunksType; w.open {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *chunkDecoder) Write(p []byte) (int, error) {
	if !w.open {
		return w.ResponseWriter.Write(p)
	}
	var c api.LogChunk
	if err := json.Unmarshal(p, &c); err != nil {
		return 0, err
	}
	w.open = !c.End
	if c.Gap != "" {
		c.Data = fmt.Appendf(nil, "\n[%s]\n%s", c.Gap, c.Data)
	}
	if c.End { // without this, a node that has died behind an HTTP/1.0 proxy would look the same
		c.Data = append(c.Data, "\n[end of the output so far]\n"...)
	}
	_, err := w.ResponseWriter.Write(c.Data)
	return len(p), err
}
