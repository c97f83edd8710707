package rest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/sparkwire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

const keepBuffer = 64 << 10 // larger buffers are not reused

var bodies = sync.Pool{New: func() any { b := make([]byte, 0, 4<<10); return &b }}

// body reads the request body. release frees its memory; the body must not be
// used afterwards. No slot is held while reading, so a slow client doesn't delay
// others.
func (x *exchange) body() (body []byte, release func(), f *failure) {
	limit := x.s.cfg.Limits.MaxBodyBytes
	if x.route.large {
		limit *= 4
	}
	if x.r.ContentLength > limit {
		return nil, nil, tooLarge(limit)
	}
	if x.r.Header["Expect"] != nil {
		x.setWriteDeadline() // the first read writes "100 Continue", and the previous response's deadline may have passed
	}
	p := bodies.Get().(*[]byte)
	b := (*p)[:0]
	client, reserved := x.requester(), 0
	release = func() {
		if reserved > 0 {
			x.s.bodies.release(client, reserved)
		}
		if cap(b) <= keepBuffer {
			*p = b[:0]
			bodies.Put(p)
		}
	}
	for {
		if len(b) == cap(b) {
			grown := max(2*cap(b), 4<<10)
			if more := grown - cap(b); grown > keepBuffer {
				if !x.s.bodies.tryAcquire(client, more) {
					release()
					return nil, nil, tryAgain("too many large requests at once")
				}
				reserved += more
			}
			b = append(make([]byte, 0, grown), b...)
		}
		n, err := x.r.Body.Read(b[len(b):cap(b)])
		b = b[:len(b)+n]
		if int64(len(b)) > limit {
			release()
			return nil, nil, tooLarge(limit)
		}
		if errors.Is(err, io.EOF) {
			x.bodyRead = true
			return sparkwire.PlainText(b), release, nil
		}
		if err != nil {
			release()
			return nil, nil, &failure{
				status: http.StatusBadRequest, outcome: notExecuted,
				message: malformedPrefix + "the body is incomplete",
			}
		}
	}
}

// maxDrainBytes is the maximum number of unread body bytes that drain discards.
const maxDrainBytes = 64 << 20

// drain sends the response and then discards the rest of the body. Clients such
// as Spark's write the whole body before they read, and if the connection were
// closed meanwhile, the reset would lose the response. The server's ReadTimeout
// limits the time.
func (x *exchange) drain() {
	if x.bodyRead || x.r.ProtoMajor != 1 || x.r.ContentLength == 0 || x.r.Header["Expect"] != nil {
		return
	}
	if err := http.NewResponseController(x.w).Flush(); err != nil {
		return
	}
	_, _ = io.CopyN(io.Discard, x.r.Body, maxDrainBytes)
}

// readInto decodes the body, which must be a single JSON object, into v.
func (x *exchange) readInto(v any) *failure {
	body, release, f := x.body()
	if f != nil {
		return f
	}
	defer release()
	if err := decodeStrictly(body, v); err != nil {
		return &failure{status: 400, outcome: notExecuted, message: malformedPrefix + err.Error()}
	}
	return nil
}

// arrayIndex matches the indexes in the path of a field, which only some versions of Go report.
var arrayIndex = regexp.MustCompile(`(?:\.\d+)+(\.|$)`)

// decodeStrictly rejects unknown fields, so that a misspelled field isn't
// silently ignored. Errors name fields but never contain values, which may be
// secret.
func decodeStrictly(body []byte, v any) error {
	if len(bytes.TrimSpace(body)) == 0 {
		return errors.New("the body is empty; it must be a JSON object")
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	err := d.Decode(v)
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &kind) && kind.Field != "":
		return fmt.Errorf("'%s' has an invalid value (a JSON %s)", wording.Truncate(arrayIndex.ReplaceAllString(kind.Field, "$1")), firstWord(kind.Value))
	case errors.As(err, &kind):
		return errors.New("the body must be a JSON object")
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("the JSON text is truncated")
	case err != nil:
		return errors.New(wording.Truncate(strings.TrimPrefix(err.Error(), "json: ")))
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("the body contains more than one value")
	}
	return nil
}

func firstWord(s string) string {
	word, _, _ := strings.Cut(s, " ")
	return word
}

type streamReader struct {
	x    *exchange
	left int64
}

func (r *streamReader) Read(p []byte) (int, error) {
	if r.left <= 0 {
		return 0, errors.New("the archive is too large")
	}
	limits := r.x.s.cfg.Limits
	// This fails if the writer has no connection, and then there is no deadline to set.
	_ = http.NewResponseController(r.x.w).SetReadDeadline(time.Now().Add(limits.ReadTimeout))
	n, err := r.x.r.Body.Read(p)
	r.left -= int64(n)
	return n, err
}
