package client

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// chunksOf returns the body of a response with this output. It is complete unless text ends with "<hang>", "<break>" or "<cut>".
func chunksOf(text string) string {
	data, end, incomplete := strings.Cut(text, "<")
	body := ""
	if data != "" {
		body = string(assert.Must(json.Marshal(api.LogChunk{Data: []byte(data), Position: "after " + data})))
	}
	if incomplete {
		return body + "<" + end
	}
	return body + `{"end":true}`
}

// chunkHeader is the header of a response with chunks.
var chunkHeader = []string{"Content-Type", api.LogChunksType, api.HeaderMarksEnd, "true"}

func TestLogsContinueWhereTheyWereAndSayWhatIsMissing(t *testing.T) {
	const (
		get      = "GET a/v1/drivers/d"
		first    = "/v1/drivers/d/logs?attempt=1&follow=true"
		second   = "GET a/v1/drivers/d/logs?attempt=2&follow=true"
		once     = "/v1/drivers/d/logs?follow=false"
		ended    = `,"finishedAt":"2026-01-01T00:00:00Z"}`
		one, two = `{"attempts":[{"number":1}]`, `{"attempts":[{"number":1},{"number":2}]`
	)
	output := func(request, text string) step { return success(request, chunksOf(text), chunkHeader...) }
	afterLoss := func(status int) []step {
		return []step{
			success(get, one+"}"), refuses("GET a"+first, status, "lost"),
			success(get, two+"}"), output(second, "two"), success(get, two+ended),
		}
	}
	all, pinned := LogOptions{Follow: true}, LogOptions{Follow: true, Attempt: 1}
	for name, c := range map[string]struct {
		options  LogOptions
		retryFor time.Duration
		steps    []step
		want     string // with notices in brackets
		err      error
	}{
		"an earlier attempt is not kept": {all, 0, afterLoss(404), "[lost]two", nil},
		"an earlier sandbox is gone":     {all, 0, afterLoss(410), "[lost]two", nil},
		"the last sandbox is gone": {all, 0, []step{
			success(get, one+"}"), refuses("GET a"+first, 410, "lost"), success(get, one+ended),
		}, "", ErrStopped},
		"it starts at the latest attempt": {all, 0, []step{success(get, two+"}"), output(second, "two"), success(get, two+ended)}, "two", nil},
		"it is killed before its retry": {all, 0, []step{
			success(get, one+"}"), output("GET a"+first, "one"),
			success(get, one+"}"), refuses(second, 404, "none"), success(get, one+ended),
		}, "one", nil},
		"it is killed in the queue": {all, 0, []step{
			success(get, "{}"), refuses("GET a"+first, 404, "none"), success(get, `{"attempts":[]`+ended),
		}, "", ErrNotFound},
		"no node leads at its end": {all, -1, []step{
			success(get, one+"}"), output("GET a"+first, "one"),
			refuses(get, 503, "no leader"), refuses("GET b/v1/drivers/d", 503, "no leader"), success(get+"?consistency=stale", one+ended),
		}, "one", nil},
		"the task is silent for long": {pinned, -1, []step{
			output("GET a"+first, "<hang>"), output("GET b"+first, "<hang>"), output("GET a"+first, "one"),
		}, "one", nil},
		"a server never responds": {pinned, 0, []step{
			{request: "GET a" + first, body: "<hang>"}, output("GET b"+first, "one"),
		}, "one", nil},
		"a node that lags lacks the driver": {pinned, 0, []step{
			output("GET a"+first, "one<break>"), refuses("GET b"+first, 503, "no leader"),
			refuses("GET a/v1/drivers/d/logs?attempt=1&consistency=stale&follow=true", 404, "none"), output("GET b"+first, "two"),
		}, "onetwo", nil},
		"only one node reaches the agent": {LogOptions{}, 0, []step{refuses("GET a"+once, 504, "away"), output("GET b"+once, "one")}, "one", nil},
		"a response is not from a node":   {LogOptions{}, 0, []step{success("GET a"+once, "junk"), output("GET b"+once, "one")}, "one", nil},
		"a proxy hides that the output was cut off": {LogOptions{}, 0, []step{
			output("GET a"+once, "one<cut>"), output("GET b"+once, "<cut>"), output("GET a"+once, "two"),
		}, "onetwo", nil},
		"all responses are cut off": {LogOptions{}, -1, []step{
			output("GET a"+once, "<cut>"), output("GET b"+once, "<cut>"),
		}, "", ErrUnavailable},
		"a node of the last release marks no end": {LogOptions{}, 0, []step{
			success("GET a"+once, chunksOf("one<cut>"), "Content-Type", api.LogChunksType),
		}, "one", nil},
		"the output has a gap": {LogOptions{}, 0, []step{
			success("GET a"+once, `{"gap":"rotated"}`+chunksOf("one"), chunkHeader...),
		}, "[rotated]one", nil},
		"the time of the last write": {LogOptions{}, 0, []step{
			success("GET a"+once, `{"modifiedAt":"2026-01-01T00:00:00Z"}`+chunksOf("one"), chunkHeader...),
		}, "(2026)one", nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out strings.Builder
				c.options.Notice = func(err error) { fmt.Fprintf(&out, "[%s]", strings.Fields(err.Error())[0]) }
				c.options.Modified = func(at time.Time) { fmt.Fprintf(&out, "(%d)", at.Year()) }
				client, _ := scripted(t, Config{RetryFor: c.retryFor}, c.steps...)
				assert.ErrorIs(t, "the result", client.Logs(t.Context(), &out, "d", c.options), c.err)
				assert.Equal(t, "the output", out.String(), c.want)
			})
		})
	}
}

func TestLogsNeedNoCallbacks(t *testing.T) {
	const chunk, query = `{"gap":"rotated","modifiedAt":"2026-01-01T00:00:00Z","data":"b25l","end":true}`, "/logs?follow=false"
	c, _ := scripted(t, Config{},
		success("GET a/v1/drivers/d"+query, chunk, chunkHeader...), success("GET a/v1/apps/x/executors/0"+query, chunk, chunkHeader...))
	var out strings.Builder
	assert.NoError(t, c.Logs(t.Context(), &out, "d", LogOptions{}))
	assert.NoError(t, c.ExecutorLogs(t.Context(), &out, "x", "0", LogOptions{Attempt: 2}))
	assert.Equal(t, "the output", out.String(), "oneone")
}

func TestInterruptedLogsAreNotBlamedOnTheServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		c, _ := scripted(t, Config{}, success("GET a/v1/drivers/d/logs?follow=false", "<hang>", chunkHeader...))
		assert.Equal(t, "the result", c.Logs(ctx, io.Discard, "d", LogOptions{}), context.DeadlineExceeded)
	})
}

func TestLogsWaitLongerForANodeThatWaitsForASlowMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := piped(t, func(server net.Conn) {
			defer server.Close()
			if _, err := http.ReadRequest(bufio.NewReader(server)); err == nil && retry.Sleep(t.Context(), 40*time.Second) {
				fmt.Fprint(server, "HTTP/1.1 200 OK\r\nContent-Type: "+api.LogChunksType+"\r\n\r\n"+chunksOf("hi"))
			}
		})
		c.cfg.RetryFor = time.Hour
		var out strings.Builder
		assert.NoError(t, c.Logs(t.Context(), &out, "d", LogOptions{}))
		assert.Equal(t, "the output", out.String(), "hi")
	})
}
