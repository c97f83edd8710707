package httplimit

import (
	"errors"
	"io"
	"net/http"
)

const (
	// freeBytes is how much memory a request may take without being charged. The limit on connections bounds the sum, and
	// usual requests are served however many large ones are in progress.
	freeBytes = 16 << 10
	// valueBytes estimates the memory of a decoded JSON value. Two bytes of a list can become a whole struct.
	valueBytes = 128
)

// The errors of Memory.ReadBody, besides those of the body.
var (
	ErrTooLarge = errors.New("the body is too large")
	ErrNoMemory = errors.New("too many large requests at once")
)

// Memory accounts for the memory of one request, in a Limiter whose slots are bytes. The request must call Release when it
// ends, and not as soon as it has decoded its body, because the decoded form is at least as large.
type Memory struct {
	Limiter *Limiter
	Client  Client
	used    int
}

// charged returns how many slots m holds.
func (m *Memory) charged() int { return max(m.used-freeBytes, 0) }

// take accounts for n more bytes, and reports whether they are available.
func (m *Memory) take(n int) bool {
	if more := m.used + n - freeBytes - m.charged(); more > 0 && !m.Limiter.TryAcquire(m.Client, more) {
		return false
	}
	m.used += n
	return true
}

// Reserve accounts for n more bytes, and reports whether they are available. It charges a request for at most a third of
// the limit, so that an idle node serves any request that is allowed at all.
func (m *Memory) Reserve(n int) bool { return m.take(max(min(n, m.Limiter.limit/3-m.used), 0)) }

// ReserveValues is like Reserve, for decoding so many JSON values.
func (m *Memory) ReserveValues(count int) bool { return m.Reserve(count * valueBytes) }

// Release gives everything back. It may be called again, and on the zero Memory.
func (m *Memory) Release() {
	if n := m.charged(); n > 0 {
		m.Limiter.Release(m.Client, n)
	}
	m.used = 0
}

// ReadBody reads a body of at most limit bytes, into buf if it fits. The buffer grows as data arrives, and not according to
// Content-Length, so a client can reserve memory only by sending data.
func (m *Memory) ReadBody(r *http.Request, buf []byte, limit int64) ([]byte, error) {
	if r.ContentLength > limit {
		return nil, ErrTooLarge
	}
	for {
		if len(buf) == cap(buf) {
			size := min(max(2*int64(cap(buf)), 4<<10), limit+1) // one more byte shows whether the body ends
			if r.ContentLength >= int64(len(buf)) {
				size = min(size, r.ContentLength+1)
			}
			if !m.take(int(size) - cap(buf)) {
				return nil, ErrNoMemory
			}
			buf = append(make([]byte, 0, size), buf...)
		}
		n, err := r.Body.Read(buf[len(buf):cap(buf)])
		buf = buf[:len(buf)+n]
		switch {
		case int64(len(buf)) > limit:
			return nil, ErrTooLarge
		case errors.Is(err, io.EOF):
			return buf, nil
		case err != nil:
			return nil, err
		}
	}
}

// CountValues returns how many elements and members the arrays and objects of a JSON text have in all, where an empty one counts as
// having one. It takes no memory. Unlike a decoder, it doesn't stop at an error, which a more lenient decoder might pass over.
func CountValues(text []byte) (count int) {
	quoted := false
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			quoted = !quoted
		case '\\':
			i++
		case ',', '[', '{':
			if !quoted {
				count++
			}
		}
	}
	return count
}
