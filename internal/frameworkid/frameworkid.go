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

// Numbered returns the framework ID of an attempt's application, given the attempt's own framework ID. Applications are
// numbered from 0.
func Numbered(attemptID string, number int) string {
	if number == 0 {
		return attemptID
	}
	return fmt.Sprintf("%s-%04d", attemptID, number)
}

// Number is the inverse of Numbered. ok is false if id is not the framework ID of one of the attempt's applications.
func Number(attemptID, id string) (number int, ok bool) {
	rest, found := strings.CutPrefix(id, attemptID)
	if !found || attemptID == "" {
		return 0, false
	}
	if rest == "" {
		return 0, true
	}
	// Skip the dash. The comparison with Numbered rejects any other separator, and any other padding.
	n, err := strconv.ParseUint(rest[1:], 10, 30)
	return int(n), err == nil && Numbered(attemptID, int(n)) == id
}

// TaskIDs yields each substring of the framework ID id that could be the task ID of its attempt. Such an ID has the
// form
//
//	DISPATCHER-TASK[-RANDOM][-NUMBER]
//
// where DISPATCHER is the dispatcher's framework ID, and RANDOM is added after a restore. DISPATCHER and TASK contain
// dashes themselves, so the split is ambiguous, and the caller has to look up each candidate.
func TaskIDs(id string) iter.Seq[string] {
	const partsAfterTask = 2 // RANDOM and NUMBER
	return func(yield func(string) bool) {
		head := id
		// Yield every suffix that follows a dash, then drop the last part and repeat.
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

// OwnerCheckMessage is the status message of the dispatcher's framework after a restore or a recovery, until the leader
// has subscribed, yielded or failed to reach Mesos. The records of releases 0.7.0 to 0.9.0 have no other code for that,
// so it must not change.
const OwnerCheckMessage = "checking that no other cluster owns the framework; this can take some seconds"

// IsCheckingOwner reports whether a framework's status message is OwnerCheckMessage.
func IsCheckingOwner(message string) bool { return message == OwnerCheckMessage }
