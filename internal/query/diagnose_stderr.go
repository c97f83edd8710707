package query

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file finds the reason for a failure in the driver's output. It is pure.
//
// It first drops the noise: Mesos' own messages, and log entries below the error level. In what is left, it looks for
// the last uncaught Java exception or Python traceback, then for an exception that was logged, and finally for a line
// that reports an error.

const (
	maxReasonBytes  = 500     // limits Failure.Reason
	maxExcerptBytes = 2 << 10 // limits Failure.Stderr
	tailLines       = 10      // shown if there is no exception
	// maxFrames is how many frames of each stack are kept, and maxMessageLines how many lines of
	// each message.
	maxFrames       = 3
	maxMessageLines = 6
)

var (
	// colorCode matches terminal color codes.
	colorCode = regexp.MustCompile(`\x1b\[[\d;]*m`)
	// mesosLog matches the prefix of the lines that Mesos' fetcher and executor write to the same file. Its group is
	// the severity. The date includes the year with newer versions of glog, such as Clusterd's.
	mesosLog = regexp.MustCompile(`^([IWEF])(?:\d{4}|\d{8}) \d\d:\d\d:\d\d\.\d+ +\d+ \S+\.[ch]pp:\d+\] (?:EXIT with status \d+: )?`)
	// nonErrorLog matches a log line below the error level, or Spark's notice of how it logs.
	nonErrorLog = regexp.MustCompile(`^(?:\S+ ){0,4}(?:TRACE|DEBUG|INFO|WARN|WARNING)\b|^Using Spark's default log4j profile: `)
	// groupMargin matches what Python prints to the left of an exception group's own traceback. The group's members are
	// indented further.
	groupMargin = regexp.MustCompile(`^  (?:\+ Exception Group |\| )`)
	// continuationLine matches a line that continues a log entry, such as a part of its stack trace.
	continuationLine = regexp.MustCompile(`^(?:\s|Caused by: |Driver stacktrace:$|\w+(?:Error|Exception)\b)`)
	// stackFrame matches a frame of a Java stack trace.
	stackFrame = regexp.MustCompile(`^\s+at \S.*\(.*\)`)
	// className matches a line that starts with a qualified class name, as the first line of a Java exception does.
	className = regexp.MustCompile(`^(?:[\w$]+\.)+[\w$]+(?::|$)`)
	// errorLine matches a line that reports an error.
	errorLine = regexp.MustCompile(`\b(?:ERROR|FATAL)\b|^Error: `)
	// uncaughtPrefix matches what the JVM prints before an uncaught exception.
	uncaughtPrefix = regexp.MustCompile(`^Exception in thread "[^"]*" `)
	// stageFailure matches the prefix that Spark adds to the reason for a task failure.
	stageFailure = regexp.MustCompile(`^\S+: Job aborted due to stage failure: .* most recent failure: Lost task .*? \(TID \d+\) \([^)]*\): `)
)

const (
	causedBy           = "Caused by: "
	driverStackHeading = "Driver stacktrace:" // follows the task's stack trace
	traceback          = "Traceback (most recent call last):"
	py4jErrorPrefix    = "py4j.protocol.Py4JJavaError: " // a Java exception that has reached Python
	// abandonedContainerLine is what Mesos' launcher prints if the agent has abandoned the container.
	abandonedContainerLine = "Failed to synchronize with agent (it's probably exited)"
)

// Diagnose returns the reason in one line, and the lines that explain it: the exception that ended
// the driver with the top of each stack, or else the last lines. The reason is empty if stderr
// reports no error. stderr may begin in the middle of a line.
func Diagnose(stderr string) *fsm.Failure {
	lines := linesOf(stderr)
	kept := withoutNonErrorLogs(lines)
	if len(kept) == 0 {
		return newFailure("", lastLines(lines))
	}
	return diagnoseLines(kept)
}

// DiagnoseBoth is like Diagnose for a driver that may also print its errors to stdout. A PySpark driver's stdout
// contains what Python writes to stderr.
func DiagnoseBoth(stderr, stdout string) *fsm.Failure {
	printed := linesOf(stdout)
	if findException(printed) >= 0 {
		return diagnoseLines(printed)
	}
	f := Diagnose(stderr)
	if f.Reason == "" && len(printed) > 0 { // perhaps sys.exit("no rows")
		return newFailure(`the output ends with "`+fsmpb.Clip(printed[len(printed)-1], maxReasonBytes/2)+`"`, lastLines(printed))
	}
	return f
}

// diagnoseLines returns the failure that lines describe. There must be at least one line.
func diagnoseLines(lines []string) *fsm.Failure {
	switch at := findException(lines); {
	case at < 0:
		shown := lastLines(lines)
		return newFailure(lastError(shown), shown)
	case lines[at] == traceback:
		return newFailure(parsePythonTraceback(lines[at:]))
	default:
		return newFailure(parseJavaTrace(lines[at:]))
	}
}

// newFailure returns a failure with the lines in shown as its excerpt, both cut to their limits.
func newFailure(reason string, shown []string) *fsm.Failure {
	return &fsm.Failure{Reason: fsmpb.Clip(reason, maxReasonBytes), Stderr: fsmpb.Clip(strings.Join(shown, "\n"), maxExcerptBytes)}
}

// linesOf splits output into lines, without colors, the margin of an exception group, Mesos' info and warning messages,
// and the prefix of its other messages. No line of the result is empty, which the parsers rely on.
func linesOf(output string) (lines []string) {
	for line := range strings.Lines(colorCode.ReplaceAllString(toValidUTF8(output), "")) {
		line = groupMargin.ReplaceAllString(strings.TrimRight(line, "\r\n\t "), "")
		if m := mesosLog.FindStringSubmatch(line); m != nil {
			if m[1] == "I" || m[1] == "W" {
				continue
			}
			line = line[len(m[0]):]
		}
		if line != "" && line != abandonedContainerLine {
			lines = append(lines, line)
		}
	}
	return lines
}

// withoutNonErrorLogs drops the log entries below the error level, including their stack traces.
func withoutNonErrorLogs(lines []string) (kept []string) {
	inNonError := false
	for _, line := range lines {
		inNonError = nonErrorLog.MatchString(line) || (inNonError && continuationLine.MatchString(line))
		if !inNonError {
			kept = append(kept, line)
		}
	}
	return kept
}

// toValidUTF8 returns s with each byte that is not valid UTF-8 decoded as Latin-1.
func toValidUTF8(s string) string {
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

// findException returns the index of the first line of the exception that ended the driver, or -1. Other exceptions may
// have been logged before it, and shutdown messages may follow it. So it prefers the last uncaught exception or
// traceback, and otherwise takes the last class name that is followed by a stack frame.
func findException(lines []string) int {
	logged := -1
	for i, line := range slices.Backward(lines) {
		switch {
		case line == traceback, uncaughtPrefix.MatchString(line):
			return i
		case logged < 0 && className.MatchString(line) &&
			slices.ContainsFunc(lines[i+1:min(i+maxMessageLines, len(lines))], stackFrame.MatchString):
			logged = i
		}
	}
	return logged
}

// parseJavaTrace parses the Java stack trace that starts at lines[0]. It returns a reason that names the root cause
// first, and the trace with each stack and message shortened.
func parseJavaTrace(lines []string) (reason string, shown []string) {
	reason = exceptionAt(lines, uncaughtPrefix.ReplaceAllString(lines[0], ""))
	root := ""
	frames, messageLines := 0, 0 // the lines seen so far of the current exception's stack and message
	for i, line := range lines {
		text := strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(text, causedBy):
			root = exceptionAt(lines[i:], strings.TrimPrefix(text, causedBy))
			frames, messageLines = 0, 0
		case text == driverStackHeading:
			frames, messageLines = 0, 0
		case stackFrame.MatchString(line):
			frames++
			if frames > maxFrames {
				continue
			}
		case strings.HasPrefix(text, "... "): // as in "... 12 more"
			continue
		case frames > 0: // the trace has ended
			return withCause(reason, root), shown
		default:
			messageLines++
			if messageLines > maxMessageLines && line != reason && line != root {
				continue
			}
		}
		shown = append(shown, line)
	}
	return withCause(reason, root), shown
}

// exceptionAt returns the one-line description of the exception that starts at lines[0]. text is that line without its
// prefix. If it introduces a Python traceback, the description is the exception at the end of the traceback. Otherwise
// it is text, without what Spark adds to the reason for a task failure.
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

// withCause combines the descriptions of an exception and of its root cause, which may be "". If the exception only
// repeats its cause, the cause alone is returned.
func withCause(reason, root string) string {
	_, message, _ := strings.Cut(root, ": ")
	switch {
	case root == "":
		return reason
	case strings.Contains(reason, root), message != "" && strings.HasSuffix(reason, message):
		return root
	}
	return fsmpb.Clip(root, maxReasonBytes/2) + ", which caused " + reason
}

// parsePythonTraceback parses the traceback that starts at lines[0]. It ends at the first unindented line, the
// exception, which is returned as the reason together with the innermost frames. For a Java exception that Py4J has
// passed on, the reason comes from the Java stack trace that follows.
func parsePythonTraceback(lines []string) (reason string, shown []string) {
	end := 1 + slices.IndexFunc(lines[1:], func(line string) bool { return line[0] != ' ' })
	if end == 0 { // the traceback is cut off
		end = len(lines) - 1
	}
	begin := max(1, end-2*maxFrames) // a frame takes two lines
	if strings.HasPrefix(lines[end], py4jErrorPrefix) && end+1 < len(lines) {
		reason, trace := parseJavaTrace(append([]string{strings.TrimPrefix(lines[end+1], ": ")}, lines[end+2:]...))
		return reason, slices.Concat([]string{traceback}, lines[begin:end+1], trace)
	}
	shown = append([]string{traceback}, lines[begin:min(end+maxMessageLines, len(lines))]...)
	return lines[end], shown
}

// lastLines returns up to tailLines of the last lines. It drops more from the front to stay within maxExcerptBytes, but
// keeps the last line in any case.
func lastLines(lines []string) []string {
	shown := lines[max(0, len(lines)-tailLines):]
	for size := len(strings.Join(shown, "\n")); size > maxExcerptBytes && len(shown) > 1; shown = shown[1:] {
		size -= len(shown[0]) + 1
	}
	return shown
}

// lastError returns the last line that reports an error, or else the last line. There must be at least one.
func lastError(lines []string) string {
	for _, line := range slices.Backward(lines) {
		if errorLine.MatchString(line) {
			return line
		}
	}
	return lines[len(lines)-1]
}
