package query

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/taskfault"
)

// killed matches Mesos' message for a SIGKILL that Mesos did not send.
var killed = regexp.MustCompile(`signal Killed$|status 137$`)

// Reason returns why a driver is in its state, or "". If its latest attempt failed, the reason includes the
// driver's own error message.
func Reason(d *fsm.Driver) string {
	a := d.Current()
	if !endReported(a) || d.State != fsm.DriverFailed && d.State != fsm.DriverRetrying && d.State != fsm.DriverLost {
		return Redact(d.Reason)
	}
	before, found := strings.CutSuffix(d.Reason, a.Last.Message)
	if !found && d.Reason != "" {
		return Redact(d.Reason)
	}
	return Redact(before + end(a))
}

// endReported reports whether Mesos has reported the end of an attempt. It never will if it has removed the framework.
func endReported(a *fsm.Attempt) bool {
	return a != nil && a.Last != nil && !fsm.TaskState(a.Last.State).Alive()
}

// end returns the full explanation of why an attempt ended.
func end(a *fsm.Attempt) string {
	status, said := ended(a)
	if said != "" {
		status += ": " + said
	}
	return status
}

// AttemptFailure returns a short reason for an attempt's failure, preferring the driver's own error message.
func AttemptFailure(a *fsm.Attempt) string {
	status, said := ended(a)
	return Redact(cmp.Or(said, status))
}

// ended returns Mesos' and the driver's explanations of why an attempt ended. If the driver was not at fault, its
// last output is not the reason, and said is empty.
func ended(a *fsm.Attempt) (status, said string) {
	st := Status(a.Last)
	status, _, _ = strings.Cut(cmp.Or(st.Message, st.State), "\n")
	agent := cmp.Or(a.AgentHost, a.AgentID)
	switch {
	case st.State == mesos.TASK_FAILED.String() && killed.MatchString(status):
		return status + "; perhaps its host ran out of memory", ""
	case taskfault.LacksUser(a.Last, a.StartedMs != 0):
		return Redact(taskfault.ExplainUser(a.Last, agent)), ""
	case taskfault.Rebooted(a.Last, a.StartedMs != 0):
		return "the host of agent " + agent + " rebooted: " + status, ""
	case st.State == mesos.TASK_UNKNOWN.String():
		return "Mesos no longer knows the task or its agent " + agent, ""
	case st.State == mesos.TASK_GONE.String() && st.Reason == mesos.REASON_RECONCILIATION.String():
		return "agent " + agent + " no longer knows the task, so how it ended is unknown", ""
	case !a.Last.HasReason:
	case strings.HasPrefix(st.Reason, "REASON_AGENT_REMOVED"):
		return "Mesos lost agent " + agent + ": " + status, ""
	case strings.HasPrefix(st.Reason, "REASON_CONTAINER_LIMITATION"):
		return status, ""
	}
	if a.Failure != nil && !strings.Contains(status, a.Failure.Reason) {
		said = a.Failure.Reason
	}
	if said != "" && st.Reason == mesos.REASON_CONTAINER_LAUNCH_FAILED.String() {
		return said, "" // Mesos' message only adds that the container did not start
	}
	return status, said
}

// FailureCause returns the reason for a driver's last failure, without the details that vary between similar failures:
// IDs, hosts, numbers and times. It returns "" whenever Failed does.
func FailureCause(d *fsm.Driver) string {
	text, a := failed(d)
	if text == "" {
		return ""
	}
	for _, name := range []string{a.TaskID, d.ID, a.AgentHost, a.AgentID} {
		if strings.ContainsAny(name, ".0123456789") { // cannot be mistaken for an ordinary word
			text = strings.ReplaceAll(text, name, placeholder)
		} else if name != "" {
			text = strings.ReplaceAll(text, "agent "+name, "agent "+placeholder)
		}
	}
	return NormalizeCause(text)
}

// LastFailure returns a short reason for a driver's last failure, even if it has been restarted since. It returns "" if
// the driver has not failed, or has since finished or been killed.
func LastFailure(d *fsm.Driver) string {
	text, _ := failed(d)
	return text
}

func failed(d *fsm.Driver) (string, *fsm.Attempt) {
	switch {
	case d.State == fsm.DriverRetrying, d.State.Terminal() && d.State != fsm.DriverFinished && d.State != fsm.DriverKilled:
		if a := d.Current(); endReported(a) && (d.Reason == "" || strings.HasSuffix(d.Reason, a.Last.Message)) {
			return AttemptFailure(a), a
		}
		return Redact(d.Reason), &fsm.Attempt{}
	case d.State.Active() && d.Retries > 0:
		for _, a := range slices.Backward(d.Attempts) {
			if endReported(a) {
				return AttemptFailure(a), a
			}
		}
	}
	return "", nil
}

// Group is a set of drivers that failed for the same reason.
type Group[D any] struct {
	Cause   string `json:"cause"`
	Drivers []D    `json:"drivers"`
}

// GroupByCause groups drivers by cause. Groups are ordered by their first driver.
func GroupByCause[D any](drivers []D, cause func(D) string) []Group[D] {
	groups, at := []Group[D]{}, make(map[string]int)
	for _, d := range drivers {
		text := cause(d)
		i, known := at[text]
		if !known {
			i = len(groups)
			at[text], groups = i, append(groups, Group[D]{Cause: text})
		}
		groups[i].Drivers = append(groups[i].Drivers, d)
	}
	return groups
}

// placeholder replaces the parts that differ between equivalent messages.
const placeholder = "…"

// codeLabels is the set of words that introduce a meaningful number, such as an exit status.
var codeLabels = map[string]bool{"status": true, "code": true, "signal": true, "errno": true, "http": true}

// NormalizeCause normalizes a message by masking numbers and the words that contain them, except for numbers that identify
// the error, as in "exited with status 137". It is idempotent.
func NormalizeCause(text string) string {
	var out strings.Builder
	before, gap, varied := "", "", false // the previous word, what follows it, and whether it varies
	for text != "" {
		end := prefix(text, true)
		word := text[:end]
		text = text[end:]
		shown := word
		switch {
		case varied && gap == "-" && hexadecimal(word): // the rest of a UUID
			shown = placeholder
		case strings.ContainsAny(word, "0123456789") && !codeLabels[strings.ToLower(before)]:
			shown = withoutNumbers(word)
		}
		// Use a single placeholder for all of 10.0.0.1:8080 or 2026/11/22.
		if one := varied && shown == placeholder && len(gap) == 1 && gap != " "; !one {
			out.WriteString(gap)
			out.WriteString(shown)
		}
		end = prefix(text, false)
		before, gap, varied = word, text[:end], shown == placeholder
		text = text[end:]
	}
	return out.String() + gap
}

// prefix returns the length of the leading run of letters and digits or, if word is false, of other bytes.
func prefix(text string, word bool) int {
	for i := range len(text) {
		if c := text[i] | 0x20; (c >= 'a' && c <= 'z' || digit(text[i])) != word {
			return i
		}
	}
	return len(text)
}

func digit(c byte) bool { return c >= '0' && c <= '9' }

func hexadecimal(word string) bool {
	return word != "" && strings.Trim(word, "0123456789abcdefABCDEF") == ""
}

// withoutNumbers masks a word that contains digits. It keeps names such as s3a and Py4JJavaError, and the letters
// of node12.
func withoutNumbers(word string) string {
	groups := 0 // runs of digits
	for i := range len(word) {
		if digit(word[i]) && (i == 0 || !digit(word[i-1])) {
			groups++
		}
	}
	switch {
	case digit(word[0]), groups > 2, len(word) >= 6 && hexadecimal(word):
		return placeholder
	case digit(word[len(word)-1]):
		return strings.TrimRight(word, "0123456789") + placeholder
	}
	return word
}
