package sparkwire

import (
	"encoding/json/jsontext"
	"strconv"
)

// This file formats responses byte for byte as Spark's dispatcher does, in Jackson's indented JSON.

// Response writes a JSON object as Jackson does with INDENT_OUTPUT, which is how
// Spark's responses look: `"key" : value`, two spaces, no trailing newline. The
// caller must write the keys in alphabetical order.
type Response struct{ b []byte }

// NewResponse starts a response with its action. It appends to b.
func NewResponse(b []byte, action string) Response {
	r := Response{append(b, '{')}
	r.Text("action", action)
	return r
}

// writeKey starts a member of the object. name must need no escaping.
func (r *Response) writeKey(name string) {
	if r.b[len(r.b)-1] != '{' {
		r.b = append(r.b, ',')
	}
	r.b = append(r.b, "\n  \""...)
	r.b = append(r.b, name...)
	r.b = append(r.b, "\" : "...)
}

// Text writes a string.
func (r *Response) Text(name, value string) {
	r.writeKey(name)
	r.b = appendString(r.b, value)
}

// Optional writes a string, unless it is empty.
func (r *Response) Optional(name, value string) {
	if value != "" {
		r.Text(name, value)
	}
}

// Bool writes a boolean.
func (r *Response) Bool(name string, value bool) {
	r.writeKey(name)
	r.b = strconv.AppendBool(r.b, value)
}

// OptionalTexts writes an array of strings, unless it is empty.
func (r *Response) OptionalTexts(name string, values []string) {
	if len(values) == 0 {
		return
	}
	r.writeKey(name)
	r.b = append(r.b, "[ "...)
	for i, v := range values {
		if i > 0 {
			r.b = append(r.b, ", "...)
		}
		r.b = appendString(r.b, v)
	}
	r.b = append(r.b, " ]"...)
}

// End closes the object, and returns the buffer.
func (r *Response) End() []byte { return append(r.b, "\n}"...) }

// appendString quotes a string as Jackson does: it escapes only what JSON requires.
func appendString(b []byte, s string) []byte {
	b, _ = jsontext.AppendQuote(b, s) // the error is about invalid UTF-8, which becomes U+FFFD
	return b
}
