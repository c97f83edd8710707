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

	"github.com/ha-dispatcher/ha-dispatcher/internal/httplimit"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file reads and decodes request bodies, within the limits on their size and on the memory for all of them.

// maxPooledBuffer is the capacity, in bytes, above which a buffer is not returned to its pool.
const maxPooledBuffer = 64 << 10

// pooledBodyBytes is enough for the body of a usual request.
const pooledBodyBytes = 8 << 10

// bodyPool holds buffers for request bodies.
var bodyPool = sync.Pool{New: func() any { return new([pooledBodyBytes]byte) }}

// readBody reads the whole request body, and returns it as UTF-8 without a byte order mark. Unless it fails, the caller
// must call release, and must not use the body afterward. The memory for the body and its decoded form stays reserved until
// the request ends.
//
// Handlers read the body before they call admit, so that a slow client holds no slot and doesn't delay others.
func (x *exchange) readBody() (body []byte, release func(), f *failure) {
	limit := x.srv.cfg.Limits.MaxBodyBytes
	if x.route.large {
		limit *= 4
	}
	if x.r.Header["Expect"] != nil {
		// The first read writes "100 Continue", and the previous response's deadline may have passed.
		x.setWriteDeadline()
	}
	pooled := bodyPool.Get().(*[pooledBodyBytes]byte)
	release = func() { bodyPool.Put(pooled) }
	x.memory = httplimit.Memory{Limiter: x.srv.bodyMemory, Client: x.requester()}
	body, err := x.memory.ReadBody(x.r, pooled[:0], limit)
	switch {
	case errors.Is(err, httplimit.ErrTooLarge):
		f = bodyTooLarge(limit)
	case errors.Is(err, httplimit.ErrNoMemory):
		f = tryAgain(err.Error())
	case err != nil:
		f = refuse(http.StatusBadRequest, malformedPrefix+"the body is incomplete")
	default:
		x.bodyRead = true
		body = textfile.Decode(body)
		f = x.admitValues(httplimit.CountValues(body))
	}
	if f != nil {
		release()
		return nil, nil, f
	}
	return body, release, nil
}

// MaxBodyValues limits the elements and members of all lists and objects in a body. No valid submission has as many.
const MaxBodyValues = 250_000

// admitValues reserves the memory for decoding a body with so many values.
func (x *exchange) admitValues(count int) *failure {
	if count > MaxBodyValues {
		return refuse(http.StatusRequestEntityTooLarge,
			fmt.Sprintf("The lists and objects in the request have %d values in all, but at most %d are allowed.", count, MaxBodyValues))
	}
	if !x.memory.ReserveValues(count) {
		return tryAgain(httplimit.ErrNoMemory.Error())
	}
	return nil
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
