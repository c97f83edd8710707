// Package frameworkid relates the framework ids of applications to the attempts of their drivers.
//
// A driver in cluster mode can have several applications, usually one after the other. Mesos accepts
// each framework id only once, so the first application has the id of the driver's attempt, and the
// later ones have that id with a number.
package frameworkid

import (
	"fmt"
	"iter"
	"strconv"
	"strings"
)

// Numbered returns the framework id of an attempt's application. The first one has the number 0.
func Numbered(ofAttempt string, number int) string {
	if number == 0 {
		return ofAttempt
	}
	return fmt.Sprintf("%s-%04d", ofAttempt, number)
}

// Number is the inverse of Numbered. ok is false if id does not belong to the attempt.
func Number(ofAttempt, id string) (number int, ok bool) {
	rest, found := strings.CutPrefix(id, ofAttempt)
	if !found || ofAttempt == "" {
		return 0, false
	}
	if rest == "" {
		return 0, true
	}
	n, err := strconv.ParseUint(rest[1:], 10, 30)
	return int(n), err == nil && Numbered(ofAttempt, int(n)) == id
}

// TaskIDs yields each part of a framework id that could be the task id of its attempt. The id consists
// of the dispatcher's framework id, the task id, a random text after a restore, and the number. The
// first two contain dashes themselves.
func TaskIDs(id string) iter.Seq[string] {
	const partsAfterTask = 2
	return func(yield func(string) bool) {
		head := id
		for range partsAfterTask + 1 {
			for _, task, more := strings.Cut(head, "-"); more; _, task, more = strings.Cut(task, "-") {
				if !yield(task) {
					return
				}
			}
			head = head[:max(strings.LastIndexByte(head, '-'), 0)]
		}
	}
}

// OwnerCheckMessage is the message of the dispatcher's framework after a restore or a recovery, until the leader has subscribed,
// yielded or failed to reach Mesos. It is stored, so it never changes.
const OwnerCheckMessage = "checking that no other cluster owns the framework; this can take some seconds"
