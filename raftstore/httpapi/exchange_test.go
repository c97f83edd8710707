package httpapi_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
)

// curl returns the status and the first line of the response.
func (s *service) curl(route, key, body string) string {
	s.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	r, err := http.NewRequest(method, s.urls[0]+path, io.NopCloser(strings.NewReader(body))) // without a length
	assert.NoError(s.t, err)
	r.Header.Set("Idempotency-Key", key)
	response, err := s.http.Do(r)
	assert.NoError(s.t, err)
	defer response.Body.Close()
	line, _ := bufio.NewReader(response.Body).ReadString('\n')
	return fmt.Sprint(response.StatusCode, " ", line)
}

func TestPlainRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, 1)
		began := time.Now()
		for _, c := range []struct{ route, key, body, status, text string }{
			{"POST /add", "1", `{"Name": "a", "N": 2, "logTime": "2030-01-01T00:00:00Z"}`, "200", " 2\n"},
			{"POST /add", "1", "\ufeff{\"n\":2,\"name\":\"a\"}\r\n", "200", " 2\n"},
			{"POST /add", "1", `{"Name": "a", "N": 3}`, "400", `"outcome":"not executed","code":"invalid-key"`},
			{"POST /add", "2", `{"Name": "a", "N": -1}`, "422", `{"error":"a: negative","outcome":"executed","code":"rejected"`},
			{"POST /add", "", `{}`, "400", "Idempotency-Key is missing"},
			{"POST /add", "3", `{"logTime": "today"}`, "400", "/logTime"},
			{"POST /add", strings.Repeat("k", 257), `{}`, "400", "1 to 256 bytes"},
			{"POST /add", "3;since=yesterday", `{}`, "400", "not from a node"},
			{"POST /add", "3", `{"Title": "a"}`, "400", "Title"},
			{"POST /add", "3", `{"N": 1, "n": 2}`, "400", "duplicate"},
			{"POST /add", "3", `{"N": 1} {"N": 2}`, "400", "after top-level value"},
			{"POST /add", "3", `{"N": 1.5}`, "400", "1.5"},
			{"POST /add", "3", `{"Note": [9007199254740993]}`, "400", "Note"},
			{"POST /add", "3", `{"More": [{"Key": "a", "Valeu": 1}]}`, "400", "Valeu"},
			{"POST /add", "3", `{"More": [{"Key": "a", "Value": 9007199254740993}]}`, "400", "rounds"},
			{"POST /add", "5", `{"Name": "more", "More": [{"Key": "b"}, {"Key": "a", "Value": 1}]}`, "200", " 2\n"},
			{"POST /add", "3", `{"Note": 0.` + strings.Repeat("1", 999) + "}", "400", "at most 1000 characters"},
			{"POST /add", "4", `{"Note": [0.10, 1e3, 7]}`, "200", " 0\n"},
			{"POST /add", "3", "{\"Name\": \"\xff\"}", "400", "UTF-8"},
			{"POST /add", "3", `null`, "400", "null"},
			{"POST /add", "3", `Name=a`, "400", "invalid character"},
			{"POST /add", "3", strings.Repeat("[", 20_000), "400", "not valid"},
			{"POST /add", "3", strings.Repeat(" ", 1<<20+1), "413", "1048576"},
			{"POST /add?N=1", "3", `{}`, "400", "in the body"},
			{"GET /add", "3", "", "405", "use POST"},
			{"GET /add?new-key", "", "", "200", ";since="},
			{"POST /hidden", "3", `{}`, "404", "no route"},
			{"POST /sums%2Fwatch", "", `"a"`, "404", "no route"},
			{"POST /sum", "", `"panic"`, "500", "see the log of node n1"},
			{"POST /sum", "", `"private"`, "403", "private"},
			{"POST /sum", "", `"a"`, "200", " 2\n"},
			{"POST /sums/watch", "", `"a"`, "200", `{"cursor":"`},
			{"POST /sums/watch", "", `""`, "400", "topics"},
			{"POST /sums/watch?after=", "", `"a"`, "400", "cursor is not valid"},
			{"POST /sums/watch?after=OTHER.3.0", "", `"a"`, "410", "OTHER"},
		} {
			if got := s.curl(c.route, c.key, c.body); !strings.HasPrefix(got, c.status) || !strings.Contains(got, c.text) {
				t.Errorf("%s with %.50q: got %.300s, want %s with %s", c.route, c.body, got, c.status, c.text)
			}
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("the requests took %v", took)
		}
	})
}

func TestABodyThatNeverArrivesIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, 1)
		for length, want := range map[int64]string{1 << 40: "413 0s", 100: "408 30s"} {
			conn, err := s.http.Transport.(*http.Transport).DialContext(s.Ctx(), "tcp", strings.TrimPrefix(s.urls[0], "http://"))
			assert.NoError(t, err)
			began := time.Now()
			conn.SetDeadline(began.Add(time.Minute))
			fmt.Fprintf(conn, "POST /add HTTP/1.1\r\nHost: n1\r\nContent-Length: %d\r\n\r\n{}", length)
			response, err := http.ReadResponse(bufio.NewReader(conn), nil)
			assert.NoError(t, err)
			conn.Close()
			assert.Contains(t, fmt.Sprint(response.StatusCode, time.Since(began).Round(time.Second)), want)
		}
	})
}

func TestNewHandlerRefusesMistakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := serve(t, 1, func(cfg *raftstore.Config) { cfg.Version = 1 }).Nodes[0].Inside()
		foreign := raftstore.Register(new(raftstore.Kinds[counters]), "add", (*counters).sum)
		type secret struct{ hidden int }
		for want, route := range map[string]httpapi.Route{
			"set Config.Version to at least 2": routes[0],
			"another route has that name":      routes[1],
			"not registered":                   httpapi.Kind("add", foreign),
			"must consist of":                  httpapi.Query("/sum", (*counters).sum),
			"takes a *httpapi_test.counters":   httpapi.Query("other", func(*int, int) (int, error) { return 0, nil }),
			"hidden":                           httpapi.Query("other", func(*counters, int) (secret, error) { return secret{hidden: 1}, nil }),
			"only commands get Timed":          httpapi.Query("other", func(*counters, addArgs) (int, error) { return 0, nil }),
			"no kind has the result type":      httpapi.WatchResults[string, owned]("other", nil),
			"needs a method WatchTopics":       httpapi.WatchResults(watchRoute, strings.Fields),
			"httpapi.WatchResults":             httpapi.Watch(watchRoute, nil, nil),
		} {
			assert.Contains(t, errOf(httpapi.NewHandler(node, httpapi.Options{Caller: httpapi.Anyone}, routes[1], route)), want)
		}
		assert.Contains(t, errOf(httpapi.NewHandler(node, httpapi.Options{})), "httpapi.Anyone")
	})
}
