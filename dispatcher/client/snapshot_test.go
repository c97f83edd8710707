package client

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

var (
	electing = reply{200, `{"nodes":[{"id":"n1"}]}`}
	archive  = reply{200, withChecksum("archive")}
)

func withChecksum(archive string) string {
	sum := sha256.Sum256([]byte(archive))
	return archive + string(sum[:])
}

// ledBy is the description of a cluster whose leader has this URL.
func ledBy(url string) reply {
	return reply{200, `{"leader":"n1","nodes":[{"id":"n1","rest":"` + url + `"}]}`}
}

func TestSavingASnapshotWaitsForTheNextLeader(t *testing.T) {
	for name, first := range map[string]reply{
		"no leader":              electing,
		"leader stepped down":    ledBy(serve(t, noLeader).URL),
		"leader lost its quorum": ledBy(serve(t, unknown).URL),
		"leader is dead":         ledBy("http://" + netutil.ReserveAddr(t)),
		"leader dies":            ledBy(serve(t, hangUp).URL),
	} {
		node := serve(t, first, ledBy(serve(t, archive).URL))
		var got strings.Builder
		if err := connect(t, Config{Servers: []string{node.URL}}).SaveSnapshot(t.Context(), &got); err != nil || got.String() != "archive" {
			t.Errorf("%s: got %q, error %v, want the archive", name, got.String(), err)
		}
	}
}

func TestSavingASnapshotGivesUpIfNoLeaderIsElected(t *testing.T) {
	for _, cluster := range []reply{electing, ledBy(serve(t, noLeader).URL)} {
		c := connect(t, Config{Servers: []string{serve(t, cluster).URL}, RetryFor: time.Millisecond})
		if err := c.SaveSnapshot(t.Context(), io.Discard); !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "no leader") {
			t.Errorf("got error %v, want ErrUnavailable because there is no leader", err)
		}
	}
}

func TestARestoreIsRepeatedOnlyWhereThatIsSafe(t *testing.T) {
	for name, c := range map[string]struct {
		first  reply
		stream bool // the archive can be read only once
		want   error
	}{
		"leader is dead":          {first: ledBy("http://" + netutil.ReserveAddr(t))},
		"stream without a leader": {first: electing, stream: true},
		"stream to a dead leader": {first: ledBy("http://" + netutil.ReserveAddr(t)), stream: true},
		"outcome unknown":         {first: ledBy(serve(t, unknown).URL), want: ErrOutcomeUnknown},
		"no response":             {first: ledBy(serve(t, hangUp).URL), want: ErrOutcomeUnknown},
		"bad archive":             {first: ledBy(serve(t, reply{409, `{"message":"damaged"}`}).URL), want: ErrConflict},
	} {
		next := serve(t, reply{200, "{}"})
		in := io.Reader(strings.NewReader(archive.body))
		if c.stream {
			in = io.MultiReader(in)
		}
		err := connect(t, Config{Servers: []string{serve(t, c.first, ledBy(next.URL)).URL}}).RestoreSnapshot(t.Context(), in)
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got error %v, want %v", name, err, c.want)
		}
		if got := next.requests(); err == nil && (len(got) != 1 || got[0].body != archive.body) {
			t.Errorf("%s: the next leader got %v, want the whole archive once", name, got)
		}
	}
}

func TestAStreamThatReachedTheLeaderIsNotSentAgain(t *testing.T) {
	leader := serve(t, noLeader, reply{200, "{}"})
	stream := io.MultiReader(strings.NewReader(archive.body))
	err := connect(t, Config{Servers: []string{serve(t, ledBy(leader.URL)).URL}}).RestoreSnapshot(t.Context(), stream)
	if sent := len(leader.requests()); err == nil || sent != 1 {
		t.Errorf("got %d requests, error %v, want one and its refusal", sent, err)
	}
}

func TestARestoreThroughAProxyIsRepeatedOnlyWholeAndAfterARefusal(t *testing.T) {
	for name, c := range map[string]struct {
		first   reply
		archive io.Reader
		sent    int
		unknown bool
	}{
		"a follower refuses a file":   {noLeader, strings.NewReader("archive"), 2, false},
		"a follower refuses a stream": {noLeader, io.MultiReader(strings.NewReader("archive")), 1, false},
		"the proxy loses the node":    {gateway, strings.NewReader("archive"), 1, true},
		"the node does not know":      {unknown, strings.NewReader("archive"), 1, true},
	} {
		cluster := ledBy(serve(t, badRequest).URL)
		proxy := serve(t, cluster, c.first, cluster)
		err := connect(t, Config{Servers: []string{proxy.URL + "/prefix"}}).RestoreSnapshot(t.Context(), c.archive)
		sent := slices.DeleteFunc(proxy.requests(), func(r heard) bool { return r.body != "archive" })
		if len(sent) != c.sent || (err == nil) != (c.sent == 2) || errors.Is(err, ErrOutcomeUnknown) != c.unknown {
			t.Errorf("%s: sent %d times with the error %v, want %d times (unknown: %t)", name, len(sent), err, c.sent, c.unknown)
		}
	}
}

func TestASnapshotThatBreaksOffIsAnError(t *testing.T) {
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "100")
		fmt.Fprint(w, "the beginning")
	}))
	defer leader.Close()
	c := connect(t, Config{Servers: []string{serve(t, ledBy(leader.URL)).URL}})
	if err := c.SaveSnapshot(t.Context(), io.Discard); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v, want io.ErrUnexpectedEOF", err)
	}
}

func TestAProxyCannotHideThatASnapshotWasCutOff(t *testing.T) {
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		preferred, _, _ := strings.Cut(r.Header.Get("Accept"), ",")
		w.Header().Set("Content-Type", preferred)
		fmt.Fprint(w, strings.Repeat("the beginning", 9))
	}))
	defer leader.Close()
	c := connect(t, Config{Servers: []string{serve(t, ledBy(leader.URL)).URL}})
	if err := c.SaveSnapshot(t.Context(), io.Discard); !strings.Contains(fmt.Sprint(err), "cut off") {
		t.Errorf("got %v, want that it was cut off", err)
	}
}
