package rest

import (
	"fmt"
	"net/http"
	"strings"
	"unicode"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// This file makes spark-submit fail if its submission does. After any response in JSON, whatever its status, that program
// logs the message at most, tries its next master if it has one, and exits with 0.

// isSparkSubmit reports whether the client has the User-Agent of spark-submit, which is Java's default.
func (x *exchange) isSparkSubmit() bool { return strings.Contains(x.r.UserAgent(), "Java/") }

// isSparkSubmission reports whether the request is a submission of spark-submit. The header "charset" sets that apart
// from other Java programs.
func (x *exchange) isSparkSubmission() bool {
	return x.route.name == createRoute && x.isSparkSubmit() && x.r.Header.Get("Charset") == "utf-8"
}

// failSparkSubmit sends f as plain text with status 500. Spark 2.4 and later throw an exception with that text. Spark 2.2
// and 2.3 fail to parse it as JSON, and their exception quotes it.
func (x *exchange) failSparkSubmit(f *failure) {
	if f.status < http.StatusInternalServerError {
		x.outcome = notExecuted
	}
	// The client decodes the text in its locale's encoding, and would lose all of it to one byte that is invalid there.
	var text []byte
	for _, r := range f.message {
		if r > unicode.MaxASCII {
			text = fmt.Appendf(text, `\u%04x`, r)
		} else {
			text = append(text, byte(r))
		}
	}
	x.replyAs([]string{"text/plain;charset=us-ascii"}, http.StatusInternalServerError, text)
}

// passToNextMaster closes the connection if err only says that this node cannot serve spark-submit, whose submission with
// these properties lists another master after it. spark-submit then tries that one, and fails if it has lost all of them.
func (x *exchange) passToNextMaster(err error, properties map[string]string) {
	f := classify(err, true)
	hasNext := strings.Contains(properties[sparkconf.Master.Name], x.r.Host+",")
	if x.isSparkSubmission() && hasNext && f.status == http.StatusServiceUnavailable && f.outcome == notExecuted {
		x.outcome = notExecuted
		panic(http.ErrAbortHandler)
	}
}
