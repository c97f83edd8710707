// Package diagnose finds the reason for a failure in the driver's output. It is pure.
package diagnose

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

const (
	reasonLimit  = 500     // bytes
	excerptLimit = 2 << 10 // bytes
	tailLines    = 10
	// framesShown is how many frames of each stack are kept, and messageLines how many lines of
	// each message.
	framesShown  = 3
	messageLines = 6
)

var (
	// color matches terminal color codes.
	color = regexp.MustCompile(`\x1b\[[\d;]*m`)
	// mesosLog matches the prefix of the lines that Mesos' fetcher and executor write to the same file.
	mesosLog = regexp.MustCompile(`^([IWEF])\d{4} \d\d:\d\d:\d\d\.\d+ +\d+ \S+\.[ch]pp:\d+\] (?:EXIT with status \d+: )?`)
	// nonErrorLog matches a log line below the error level, and continued matches its continuation lines.
	nonErrorLog = regexp.MustCompile(`^(?:\S+ ){0,4}(?:TRACE|DEBUG|INFO|WARN)\b`)
	continued   = regexp.MustCompile(`^(?:\s|Caused by: |Driver stacktrace:$|\w+(?:Error|Exception)\b)`)
	frame       = regexp.MustCompile(`^\s+at \S.*\(.*\)`)
	className   = regexp.MustCompile(`^(?:[\w$]+\.)+[\w$]+(?::|$)`)
	errorLine   = regexp.MustCompile(`\b(?:ERROR|FATAL)\b|^Error: `)
	inThread    = regexp.MustCompile(`^Exception in thread "[^"]*" `)
	// stageFailure matches the prefix that Spark adds to the reason for a task failure.
	stageFailure = regexp.MustCompile(`^\S+: Job aborted due to stage failure: .* most recent failure: Lost task .*? \(TID \d+\) \([^)]*\): `)
)

const (
	causedBy  = "Caused by: "
	ofDriver  = "Driver stacktrace:" // follows the task's stack trace
	traceback = "Traceback (most recent call last):"
	fromJava  = "py4j.protocol.Py4JJavaError: "
	// unlaunched is what Mesos' launcher prints if the agent has abandoned the container.
	unlaunched = "Failed to synchronize with agent (it's probably exited)"
)

// Stderr returns the reason in one line, and the lines that explain it: the exception that ended
// the driver with the top of each stack, or else the last lines. The reason is empty if stderr
// reports no error. stderr may begin in the middle of a line.
func Stderr(stderr string) *fsm.Failure {
	lines := linesOf(stderr)
	kept := withoutNonErrorLogs(lines)
	if len(kept) == 0 {
		return failure("", lastLines(lines))
	}
	return explain(kept)
}

// Both is like Stderr for a driver that may also print its errors to stdout. A PySpark driver's stdout
// contains what Python writes to stderr.
func Both(stderr, stdout string) *fsm.Failure {
	printed := linesOf(stdout)
	if exception(printed) >= 0 {
		return explain(printed)
	}
	f := Stderr(stderr)
	if f.Reason == "" && len(printed) > 0 { // perhaps sys.exit("no rows")
		return failure(`the output ends with "`+fsm.Clip(printed[len(printed)-1], reasonLimit/2)+`"`, lastLines(printed))
	}
	return f
}

func explain(lines []string) *fsm.Failure {
	switch at := exception(lines); {
	case at < 0:
		shown := lastLines(lines)
		return failure(lastError(shown), shown)
	case lines[at] == traceback:
		return failure(python(lines[at:]))
	default:
		return failure(java(lines[at:]))
	}
}

func failure(reason string, shown []string) *fsm.Failure {
	return &fsm.Failure{Reason: fsm.Clip(reason, reasonLimit), Stderr: fsm.Clip(strings.Join(shown, "\n"), excerptLimit)}
}

// linesOf returns the non-empty lines, without Mesos' info and warning messages.
func linesOf(output string) (lines []string) {
	for line := range strings.Lines(color.ReplaceAllString(text(output), "")) {
		line = strings.TrimRight(line, "\r\n\t ")
		if m := mesosLog.FindStringSubmatch(line); m != nil {
			if m[1] == "I" || m[1] == "W" {
				continue
			}
			line = line[len(m[0]):]
		}
		if line != "" && line != unlaunched {
			lines = append(lines, line)
		}
	}
	return lines
}

// withoutNonErrorLogs drops the log entries below the error level.
func withoutNonErrorLogs(lines []string) (kept []string) {
	inNonError := false
	for _, line := range lines {
		if inNonError = nonErrorLog.MatchString(line) || inNonError && continued.MatchString(line); !inNonError {
			kept = append(kept, line)
		}
	}
	return kept
}

// text decodes invalid UTF-8 bytes as Latin-1.
func text(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	var out strings.Builder
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError && size == 1 {
			r = rune(s[0])
		}
		out.WriteRune(r)
		s = s[size:]
	}
	return out.String()
}

// exception returns the first line of the exception that ended the driver, or -1. Other exceptions may have been
// logged before it, and shutdown messages may follow it.
func exception(lines []string) int {
	logged := -1
	for i, line := range slices.Backward(lines) {
		switch {
		case line == traceback, inThread.MatchString(line):
			return i
		case logged < 0 && className.MatchString(line) && slices.ContainsFunc(lines[i+1:min(i+messageLines, len(lines))], frame.MatchString):
			logged = i
		}
	}
	return logged
}

// java shortens a stack trace, and names the root cause first.
func java(lines []string) (reason string, shown []string) {
	reason = exceptionAt(lines, inThread.ReplaceAllString(lines[0], ""))
	root := ""
	frames, message := 0, 0
	for i, line := range lines {
		text := strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(text, causedBy):
			root, frames, message = exceptionAt(lines[i:], strings.TrimPrefix(text, causedBy)), 0, 0
		case text == ofDriver:
			frames, message = 0, 0
		case frame.MatchString(line):
			if frames++; frames > framesShown {
				continue
			}
		case strings.HasPrefix(text, "... "):
			continue
		case frames > 0: // the trace has ended
			return withCause(reason, root), shown
		default:
			if message++; message > messageLines && line != reason && line != root {
				continue
			}
		}
		shown = append(shown, line)
	}
	return withCause(reason, root), shown
}

// exceptionAt returns text, the exception in the first line. If text introduces a Python traceback, it returns
// the exception at the end of that traceback instead.
func exceptionAt(lines []string, text string) string {
	if strings.HasSuffix(text, traceback) {
		for _, line := range lines[1:] {
			if line[0] != ' ' {
				return line
			}
		}
	}
	return stageFailure.ReplaceAllString(text, "")
}

func withCause(reason, root string) string {
	_, message, _ := strings.Cut(root, ": ")
	switch {
	case root == "":
		return reason
	case strings.Contains(reason, root), message != "" && strings.HasSuffix(reason, message):
		return root
	}
	return fsm.Clip(root, reasonLimit/2) + ", which caused " + reason
}

// python shortens a traceback, which ends at the first unindented line: the exception.
func python(lines []string) (reason string, shown []string) {
	end := 1 + slices.IndexFunc(lines[1:], func(line string) bool { return line[0] != ' ' })
	if end == 0 { // cut off
		end = len(lines) - 1
	}
	begin := max(1, end-2*framesShown)
	if strings.HasPrefix(lines[end], fromJava) && end+1 < len(lines) {
		reason, trace := java(append([]string{strings.TrimPrefix(lines[end+1], ": ")}, lines[end+2:]...))
		return reason, slices.Concat([]string{traceback}, lines[begin:end+1], trace)
	}
	shown = append([]string{traceback}, lines[begin:min(end+messageLines, len(lines))]...)
	return lines[end], shown
}

func lastLines(lines []string) []string {
	shown := lines[max(0, len(lines)-tailLines):]
	for size := len(strings.Join(shown, "\n")); size > excerptLimit && len(shown) > 1; shown = shown[1:] {
		size -= len(shown[0]) + 1
	}
	return shown
}

// lastError returns the last line that reports an error, or else the last one.
func lastError(lines []string) string {
	for _, line := range slices.Backward(lines) {
		if errorLine.MatchString(line) {
			return line
		}
	}
	return lines[len(lines)-1]
}
