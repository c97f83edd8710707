package upload

import (
	"errors"
	"io"
	"testing"
	"testing/iotest"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestUploadsInProgressAreLimited(t *testing.T) {
	var p pendingUploads
	admit := func(user, contents string) (func(), error) {
		return p.admit(fsm.New().View(), testLimits, &fsm.File{SHA256: hashOf(contents), User: user, Size: int64(len(contents))})
	}
	done, err := admit("ann", "hello")
	assert.NoError(t, err)
	_, err = admit("ann", "goodbye")
	assert.ErrorIs(t, "more bytes than a user may have", err, ErrLimit)
	done()
	for _, user := range []string{"ann", "bob"} {
		for range maxPendingPerUser {
			_, err := admit(user, "goodbye")
			assert.NoError(t, err)
		}
		_, err = admit(user, "")
		assert.ErrorIs(t, "more uploads than a user may have", err, ErrUnavailable)
	}
	_, err = admit("cid", "")
	assert.ErrorIs(t, "more uploads than a node may have", err, ErrUnavailable)
	assert.ErrorIs(t, "with uploads turned off", Limits{}.check(fsm.New().View(), "ann", map[string]int64{hashOf(""): 0}), ErrLimit)
}

func TestLimitsHoldForUploadsThatOverlapOnDifferentNodes(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		for _, other := range []struct{ user, slowUser string }{{"ann", "ann"}, {"bob", "cid"}} { // the user's limit, then the cluster's
			r, w := io.Pipe()
			result := make(chan error)
			go func() { result <- c.store(1).Put(t.Context(), other.slowUser, hashOf("goodbye"), 7, r) }()
			io.WriteString(w, "good")
			assert.NoError(t, c.put(other.user, "hello"))
			io.WriteString(w, "bye")
			assert.ErrorIs(t, "the slower upload of "+other.slowUser, <-result, ErrLimit)
		}
		unread := iotest.ErrReader(errors.New("it was read"))
		assert.ErrorIs(t, "a known hash with another size", c.store(0).Put(c.Ctx(), "ann", hashOf("hello"), 9, unread), ErrLimit)
		for range maxPendingPerUser {
			assert.NoError(t, c.put("ann", "hello"))
		}
	})
}

func TestOnlyAConflictCountsAsAnExceededLimit(t *testing.T) {
	assert.Equal(t, "another refusal is a limit", errors.Is(explainLimit(&fsm.RefusedError{Code: fsm.CodeMalformed}), ErrLimit), false)
}

func TestEachLimitComesFromItsOwnPropertyAndMayBeReached(t *testing.T) {
	l, err := LimitsOf(sparkconf.View(map[string]string{
		sparkconf.UploadMaxFileSize.Name: "1k", sparkconf.UploadMaxPerUser.Name: "2k",
		sparkconf.UploadMaxTotal.Name: "3k", sparkconf.UploadMinFreeDisk.Name: "4k",
	}))
	assert.NoError(t, err)
	assert.Equal(t, "limits", l, Limits{File: 1024, User: 2048, Cluster: 3072, MinFree: 4096})
	v := fsm.New().View()
	assert.ErrorIs(t, "at both limits", l.check(v, "ann", map[string]int64{"a": 1024, "b": 1024}), nil)
	assert.ErrorIs(t, "beyond that of a file", l.check(v, "ann", map[string]int64{"a": 1025}), ErrLimit)
	assert.ErrorIs(t, "beyond that of a user", l.check(v, "ann", map[string]int64{"a": 1024, "b": 1024, "c": 1}), ErrLimit)
}
