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

// This file reads and decodes request bodies, within the limits on their size and on the memory for all of them.

// maxPooledBuffer is the capacity, in bytes, above which a buffer is not returned to its pool. It is also the size up
// to which a body does not count toward Limits.MaxBodyMemory.
const maxPooledBuffer = 64 << 10

// bodyPool holds buffers for request bodies.
var bodyPool = sync.Pool{New: func() any { b := make([]byte, 0, 4<<10); return &b }}

// readBody reads the whole request body, and returns it as UTF-8 without a byte order mark. Unless it fails, the caller
// must call release, and must not use the body afterward.
//
// Handlers read the body before they call admit, so that a slow client holds no slot and doesn't delay others. The
// buffer grows as data arrives, and not according to Content-Length, so a client can reserve memory only by sending
// data.
func (x *exchange) readBody() (body []byte, release func(), f *failure) {
	limit := x.srv.cfg.Limits.MaxBodyBytes
	if x.route.large {
		limit *= 4
	}
	if x.r.ContentLength > limit {
		return nil, nil, bodyTooLarge(limit)
	}
	if x.r.Header["Expect"] != nil {
		// The first read writes "100 Continue", and the previous response's deadline may have passed.
		x.setWriteDeadline()
	}
	pooled := bodyPool.Get().(*[]byte)
	buf := (*pooled)[:0]
	client, reserved := x.requester(), 0
	release = func() {
		if reserved > 0 {
			x.srv.bodyMemory.release(client, reserved)
		}
		if cap(buf) <= maxPooledBuffer {
			*pooled = buf[:0]
			bodyPool.Put(pooled)
		}
	}
	for {
		if len(buf) == cap(buf) {
			grown := max(2*cap(buf), 4<<10)
			if growth := grown - cap(buf); grown > maxPooledBuffer {
				if !x.srv.bodyMemory.tryAcquire(client, growth) {
					release()
					return nil, nil, tryAgain("too many large requests at once")
				}
				reserved += growth
			}
			buf = append(make([]byte, 0, grown), buf...)
		}
		n, err := x.r.Body.Read(buf[len(buf):cap(buf)])
		buf = buf[:len(buf)+n]
		if int64(len(buf)) > limit {
			release()
			return nil, nil, bodyTooLarge(limit)
		}
		if errors.Is(err, io.EOF) {
			x.bodyRead = true
			return sparkwire.PlainText(buf), release, nil
		}
		if err != nil {
			release()
			return nil, nil, refuse(http.StatusBadRequest, malformedPrefix+"the body is incomplete")
		}
	}
}

// maxDrainBytes is the maximum number of unread body bytes that drainBody discards.
const maxDrainBytes = 64 << 20

// drainBody flushes the response and then discards the unread part of an HTTP/1 request's body. Clients such as Spark's
// write the whole body before they read, and if the connection were closed meanwhile, the TCP reset would lose the
// response. Limits.ReadTimeout bounds the time that this takes.
func (x *exchange) drainBody() {
	if x.bodyRead || x.r.ProtoMajor != 1 || x.r.ContentLength == 0 || x.r.Header["Expect"] != nil {
		return
	}
	if err := http.NewResponseController(x.w).Flush(); err != nil {
		return
	}
	_, _ = io.CopyN(io.Discard, x.r.Body, maxDrainBytes)
}

// decodeBody reads the body, which must be a single JSON object without unknown fields, and decodes it into v.
func (x *exchange) decodeBody(v any) *failure {
	body, release, f := x.readBody()
	if f != nil {
		return f
	}
	defer release()
	if err := decodeStrictly(body, v); err != nil {
		return refuse(http.StatusBadRequest, malformedPrefix+err.Error())
	}
	return nil
}

// arrayIndex matches the array indexes in json.UnmarshalTypeError.Field. Only some versions of Go report them, so they
// are removed from error messages.
var arrayIndex = regexp.MustCompile(`(?:\.\d+)+(\.|$)`)

// decodeStrictly decodes a JSON object into v. It rejects unknown fields, so that a misspelled field isn't silently
// ignored. Its errors name fields but never contain values, which may be secret.
func decodeStrictly(body []byte, v any) error {
	if len(bytes.TrimSpace(body)) == 0 {
		return errors.New("the body is empty; it must be a JSON object")
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	err := d.Decode(v)
	switch typeErr, wrongType := errors.AsType[*json.UnmarshalTypeError](err); {
	case wrongType && typeErr.Field != "":
		field := wording.Truncate(arrayIndex.ReplaceAllString(typeErr.Field, "$1"))
		// Value can be a description such as "number -5", so only its first word is safe to show.
		kind, _, _ := strings.Cut(typeErr.Value, " ")
		return fmt.Errorf("'%s' has an invalid value (a JSON %s)", field, kind)
	case wrongType:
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

// streamReader reads a body that is too large to buffer, such as a backup or an uploaded file. It extends the read
// deadline before each read, so the transfer may take any time as long as it doesn't stall.
type streamReader struct {
	x         *exchange
	remaining int64 // how many more bytes are accepted
}

// Read reads from the body, and fails once remaining is used up. The last successful read may exceed that limit.
func (r *streamReader) Read(p []byte) (int, error) {
	if r.remaining <= 0 {
		return 0, errors.New("the archive is too large")
	}
	limits := r.x.srv.cfg.Limits
	// This fails if the writer has no connection, and then there is no deadline to set.
	_ = http.NewResponseController(r.x.w).SetReadDeadline(time.Now().Add(limits.ReadTimeout))
	n, err := r.x.r.Body.Read(p)
	r.remaining -= int64(n)
	return n, err
}
