package rest

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const browserAccepts = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"

func TestOnlyABrowserGetsAnErrorAsAPage(t *testing.T) {
	const javaAccepts = "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2"
	login := &struct{ http.Handler }{guarded(t).Login()}
	page := do(login, "GET", "/login", "", "Accept", browserAccepts, "Authorization", basic("ann", "wrong"))
	assert.Equal(t, "the status", page.Code, http.StatusUnauthorized)
	assert.Contains(t, page.Header().Get("Content-Type"), "text/html")
	assert.Contains(t, page.Header().Get("WWW-Authenticate"), "Basic ")
	assert.Contains(t, page.Body.String(), "<h1>Log in</h1>", "The token is wrong")
	assert.Contains(t, do(login, "GET", "/login", "", "Accept", javaAccepts).Body.String(), "ErrorResponse")

	text := &struct{ http.Handler }{newServer(t, testConfig(), newNode()).OutputAsText()}
	assert.Contains(t, do(text, "GET", "/v1/drivers/a/logs?stream=%3Cb%3E", "", "Accept", browserAccepts).Body.String(), "&lt;b&gt;")
}

func TestOutputAsTextIsCompleteOrSaysWhatIsMissing(t *testing.T) {
	n := newNode()
	id := n.supervised()
	n.begin(id, "o\n")
	n.write(id, "stdout.1", "one\ntw")
	n.write(id, "stdout.logrotate.conf", "rotate 2\n")
	server := httptest.NewServer(newServer(t, testConfig(), n).OutputAsText())
	defer server.Close()
	get := func(query string) *http.Response {
		return assert.Must(server.Client().Get(server.URL + "/v1/drivers/" + id + "/logs" + query))
	}
	whole := get("")
	defer whole.Body.Close()
	assert.Equal(t, "the type", whole.Header.Get("Content-Type"), "text/plain; charset=utf-8")
	assert.Equal(t, "the text", string(assert.Must(io.ReadAll(whole.Body))), "one\ntwo\n\n[end of the output so far]\n")

	n.write(id, "stdout.2", "zero\n") // as many files as logrotate keeps
	broken := get("?follow=true")
	defer broken.Body.Close()
	n.mu.Lock()
	n.broken = errors.New("the agent does not respond")
	n.mu.Unlock()
	text, err := io.ReadAll(broken.Body)
	assert.ErrorIs(t, "the end", err, io.ErrUnexpectedEOF)
	assert.Contains(t, string(text), "[earlier output may be missing", "zero\none\ntwo\n\n[the rest could not be read")
}
