package sparkwire

import (
	"fmt"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// This file formats a task status byte for byte as Spark's dispatcher does. That takes two of Java's formats: protobuf's
// text format, and Double.toString.

// v0Name returns the name of an enum value in Mesos' v0 API, which Spark's dispatcher uses. There, an agent is still
// called a slave.
func v0Name(v1 fmt.Stringer) string { return strings.Replace(v1.String(), "_AGENT", "_SLAVE", 1) }

// StatusText formats a status in the protobuf text format, as Java prints a v0
// TaskStatus: fields by number, strings escaped byte by byte. This is the content
// of Spark's status message.
func StatusText(st *fsm.Status) string {
	b := make([]byte, 0, 512)
	b = appendNested(b, "task_id", st.TaskId)
	b = append(b, "state: "...)
	b = append(b, v0Name(mesos.TaskState(st.State))...)
	b = append(b, '\n')
	if st.Message != "" {
		b = appendQuoted(b, "message", query.Redact(st.Message))
	}
	if st.AgentId != "" {
		b = appendNested(b, "slave_id", st.AgentId)
	}
	if st.Timestamp != 0 {
		b = append(b, "timestamp: "...)
		b = append(appendJavaDouble(b, st.Timestamp), '\n')
	}
	if st.ExecutorId != "" {
		b = appendNested(b, "executor_id", st.ExecutorId)
	}
	if st.HasHealthy {
		b = append(b, "healthy: "...)
		b = append(strconv.AppendBool(b, st.Healthy), '\n')
	}
	if st.HasSource {
		b = append(append(append(b, "source: "...), v0Name(mesos.TaskStatus_Source(st.Source))...), '\n')
	}
	if st.HasReason {
		b = append(append(append(b, "reason: "...), v0Name(mesos.TaskStatus_Reason(st.Reason))...), '\n')
	}
	if len(st.Uuid) > 0 {
		b = appendQuoted(b, "uuid", string(st.Uuid))
	}
	return string(b)
}

// appendNested appends a field whose type is a message with the single string field "value", as Mesos' ids are.
func appendNested(b []byte, name, value string) []byte {
	b = append(append(b, name...), " {\n  "...)
	b = appendQuoted(b, "value", value)
	return append(b, "}\n"...)
}

// appendQuoted appends a string or bytes field in the text format.
func appendQuoted(b []byte, name, value string) []byte {
	b = append(append(b, name...), ": \""...)
	for i := range len(value) {
		b = appendTextByte(b, value[i])
	}
	return append(b, "\"\n"...)
}

// textEscapes maps the bytes that have a short escape sequence to the character that follows the backslash.
var textEscapes = map[byte]byte{
	'\a': 'a', '\b': 'b', '\f': 'f', '\n': 'n', '\r': 'r', '\t': 't', '\v': 'v', '\\': '\\', '\'': '\'', '"': '"',
}

// appendTextByte appends one byte of a quoted string: as it is if it is printable ASCII, and otherwise as a short
// escape sequence or three octal digits. Quotes and backslashes are escaped too.
func appendTextByte(b []byte, c byte) []byte {
	if c >= ' ' && c <= '~' && c != '\\' && c != '\'' && c != '"' {
		return append(b, c)
	}
	if e, short := textEscapes[c]; short {
		return append(b, '\\', e)
	}
	return append(b, '\\', '0'+c>>6, '0'+c>>3&7, '0'+c&7)
}

// appendJavaDouble formats v like Double.toString in Java 19: the shortest digits
// that represent v exactly, at least one after the point, and an exponent from
// 10⁷ up and below 10⁻³. Earlier versions of Java print some values with an extra
// digit.
func appendJavaDouble(b []byte, v float64) []byte {
	abs := max(v, -v)
	if abs == 0 || (abs >= 1e-3 && abs < 1e7) {
		text := strconv.FormatFloat(v, 'f', -1, 64)
		if !strings.Contains(text, ".") {
			text += ".0"
		}
		return append(b, text...)
	}
	mantissa, exponent, scientific := strings.Cut(strconv.FormatFloat(v, 'E', -1, 64), "E")
	if !scientific { // infinities and NaN
		return append(b, strings.TrimPrefix(strings.Replace(mantissa, "Inf", "Infinity", 1), "+")...)
	}
	if !strings.Contains(mantissa, ".") {
		mantissa += ".0"
	}
	b = append(append(b, mantissa...), 'E')
	if exponent[0] == '-' {
		b = append(b, '-')
	}
	// Java writes neither a plus sign nor leading zeros in the exponent.
	return append(b, strings.TrimLeft(exponent, "+-0")...)
}
