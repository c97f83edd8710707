package remote

import (
	"fmt"
	"net/http"
	"regexp"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Refusal is an error with a code; see NewRefusal. Its method Code returns that code.
type Refusal = errs.Refusal

var refusalCode = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

// NewRefusal declares an error that apply, a query or a check can return, also wrapped:
//
//	var ErrFunds = remote.NewRefusal(http.StatusConflict, "insufficient-funds", "the account has too little money")
//
// The code is stored with the command's outcome. errors.Is compares it instead of the text, on any node and in any client, so a later
// release may change the text. Over HTTP, the response has this status, and the code in its field "refusal".
// If an error wraps several refusals, only the first counts.
//
// NewRefusal panics unless status is between 400 and 499, and code has 1 to 64 of [A-Za-z0-9._-]. The status cannot be 408 or 429,
// because clients and proxies repeat such requests.
func NewRefusal(status int, code, text string) *Refusal {
	switch {
	case status/100 != 4, status == http.StatusRequestTimeout, status == http.StatusTooManyRequests:
		panic(fmt.Errorf("remote: the refusal %q needs a status from 400 to 499 other than 408 and 429, not %d", code, status))
	case !refusalCode.MatchString(code):
		panic(fmt.Errorf("remote: the code %q of a refusal must have 1 to 64 characters from [A-Za-z0-9._-]", code))
	}
	return errs.NewRefusal(status, code, text)
}
