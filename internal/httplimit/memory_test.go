package httplimit

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestValuesAreCountedOutsideStrings(t *testing.T) {
	for text, want := range map[string]int{
		`1`: 0, `[1,2,3]`: 3, `{"a":[1,2],"b":3}`: 4, `[{},{}]`: 4, `["a,[{"]`: 1, `["\",",2]`: 2, `["\\",2]`: 2, `[1,,,x`: 4, `"\`: 0,
	} {
		assert.Equal(t, text, CountValues([]byte(text)), want)
	}
}

func TestABodyIsReadUpToItsLimit(t *testing.T) {
	const limit = 100_000
	for _, size := range []int{0, 1, 4096, 4097, limit, limit + 1} {
		for _, announced := range []int{size, -1, size / 2} { // middleware that decompresses a body may leave its length
			text := strings.Repeat("x", size)
			r := httptest.NewRequest(http.MethodPost, "/", iotest.HalfReader(strings.NewReader(text)))
			r.ContentLength = int64(announced)
			m := Memory{Limiter: NewLimiter(1 << 20)}
			body, err := m.ReadBody(r, nil, limit)
			if size > limit {
				assert.Equal(t, "too large", errors.Is(err, ErrTooLarge), true)
			} else if err != nil || string(body) != text {
				t.Errorf("%d bytes, announced as %d: got %d and %v, want all", size, announced, len(body), err)
			}
			m.Release()
			m.Release()
			assert.Equal(t, "bytes in use", m.Limiter.InUse(), 0)
		}
	}
}

func TestAnnouncingABodyReservesNothing(t *testing.T) {
	r := httptest.NewRequest(http.MethodPost, "/", iotest.ErrReader(io.ErrUnexpectedEOF))
	r.ContentLength = 1 << 20
	m := Memory{Limiter: NewLimiter(4 << 20)}
	_, err := m.ReadBody(r, nil, 1<<20)
	assert.Equal(t, "the error is the body's", errors.Is(err, io.ErrUnexpectedEOF), true)
	assert.Equal(t, "bytes in use", m.Limiter.InUse(), 0)
}

func TestConnectionsLeaveHalfOfTheFileDescriptors(t *testing.T) {
	var before syscall.Rlimit
	assert.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &before))
	assert.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 200, Max: before.Max}))
	defer func() { assert.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &before)) }()
	assert.Equal(t, "connections", DefaultConnections(), 100)
}
