package query_test

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

const uncaught = `I1217 12:00:00.123456  4711 exec.cpp:164] Version: 1.11.0
26/12/17 12:00:01 INFO SparkContext: Running Spark version 3.5.1
26/12/17 12:00:02 WARN TaskSetManager: Lost task 0.0 in stage 0.0
java.io.IOException: harmless
	at org.example.Task.run(Task.scala:1)
Exception in thread "main" org.apache.spark.SparkException: Job aborted
Driver stacktrace:
	at org.apache.spark.A.a(A.scala:1)
	at org.apache.spark.A.b(A.scala:2)
	at org.apache.spark.A.c(A.scala:3)
	at org.apache.spark.A.d(A.scala:4)
Caused by: java.nio.file.NoSuchFileException: /data/in.csv
	at java.base/sun.nio.fs.UnixException.translate(UnixException.java:92)
	... 12 more
26/12/17 12:00:03 INFO ShutdownHookManager: Shutdown hook called
I1217 12:00:04.123456  4712 executor.cpp:1040] Command exited with status 1 (pid: 4713)
`

// stageFailed is what Spark says when a task has failed too often.
const stageFailed = `org.apache.spark.SparkException: Job aborted due to stage failure: Task 3 in stage 1.0 failed 4 times, most recent failure: Lost task 3.3 in stage 1.0 (TID 17) (10.0.0.12 executor 2): java.io.IOException: no disk
	at org.example.Task.a(Task.scala:1)
	at org.example.Task.b(Task.scala:2)
	at org.example.Task.c(Task.scala:3)
	at org.example.Task.d(Task.scala:4)
Driver stacktrace:
	at org.apache.spark.A.a(A.scala:1)`

const inWorker = `org.apache.spark.api.python.PythonException: Traceback (most recent call last):
  File "/spark/worker.py", line 1, in main
    process()
  File "job.py", line 3, in work
    raise ValueError("no rows")
ValueError: no rows
	at org.apache.spark.B.b(B.scala:1)`

const (
	notFetched = `I1221 10:32:46.123456  4711 fetcher.cpp:562] Fetcher Info: {"items":[]}
E1221 10:32:46.123456  4711 fetcher.cpp:613] EXIT with status 1: Failed to fetch 'http://h/app.jar': Error downloading resource, received HTTP return code 404
Failed to synchronize with agent (it's probably exited)
`
	lostTask = `26/12/21 10:34:40 WARN TaskSetManager: Lost task 1.0 in stage 0.0 (TID 1) (127.0.0.1 executor 0): java.lang.ArithmeticException: / by zero
	at play.App.main(App.java:14)

`
	// started is what Java 25 and Spark 4 print before the application runs.
	started = `WARNING: Using incubator modules: jdk.incubator.vector
WARNING: package sun.security.action not in java.base
Using Spark's default log4j profile: org/apache/spark/log4j2-defaults.properties
`
	exceptionGroup = `  + Exception Group Traceback (most recent call last):
  |   File "job.py", line 4, in <module>
  |     load()
  | ExceptionGroup: two loads failed (2 sub-exceptions)
  +-+---------------- 1 ----------------
    | ValueError: no rows
    +---------------- 2 ----------------
    | KeyError: 'amount'
    +------------------------------------`
	bye = "26/12/21 10:34:44 INFO ShutdownHookManager: Shutdown hook called\n"
)

// PySpark writes what Python writes to stderr to the driver's stdout.
func TestStderrFindsWhyAPythonDriverFailed(t *testing.T) {
	const raised = "Traceback (most recent call last):\n  File \"job.py\", line 6, in <module>\n    {}[\"amount\"]\nKeyError: 'amount'"
	for name, c := range map[string]struct{ stderr, stdout, reason, shown string }{
		"an exception":   {lostTask + bye, "sum 6\n" + raised, "KeyError: 'amount'", raised},
		"a last word":    {bye, "sum 6\nno rows\n", `the output ends with "no rows"`, "sum 6\nno rows"},
		"after warnings": {started + bye, "no rows\n", `the output ends with "no rows"`, "no rows"},
		"a group": {started, "sum 6\n" + exceptionGroup, "ExceptionGroup: two loads failed (2 sub-exceptions)",
			strings.NewReplacer("  + Exception Group ", "", "\n  | ", "\n").Replace(exceptionGroup)},
		"before Python":  {notFetched, "", "Failed to fetch 'http://h/app.jar': Error downloading resource, received HTTP return code 404", "Failed to fetch 'http://h/app.jar': Error downloading resource, received HTTP return code 404"},
		"an exit status": {bye, "", "", strings.TrimSpace(bye)},
	} {
		if f := query.DiagnoseBoth(c.stderr, c.stdout); f.Reason != c.reason || f.Stderr != c.shown {
			t.Errorf("%s: %q\n%s\nwant %q\n%s", name, f.Reason, f.Stderr, c.reason, c.shown)
		}
	}
}

func TestStderrFindsWhyADriverFailed(t *testing.T) {
	for name, c := range map[string]struct{ stderr, reason, shown string }{
		"an exception with a cause": {uncaught, "java.nio.file.NoSuchFileException: /data/in.csv, which caused org.apache.spark.SparkException: Job aborted",
			`Exception in thread "main" org.apache.spark.SparkException: Job aborted
Driver stacktrace:
	at org.apache.spark.A.a(A.scala:1)
	at org.apache.spark.A.b(A.scala:2)
	at org.apache.spark.A.c(A.scala:3)
Caused by: java.nio.file.NoSuchFileException: /data/in.csv
	at java.base/sun.nio.fs.UnixException.translate(UnixException.java:92)`},
		"a cause that says the same": {"Exception in thread \"main\" o.a.InvalidInputException: no path /in\n\tat A.a(A:1)\nCaused by: java.io.IOException: no path /in\n\tat A.a(A:1)", "java.io.IOException: no path /in",
			"Exception in thread \"main\" o.a.InvalidInputException: no path /in\n\tat A.a(A:1)\nCaused by: java.io.IOException: no path /in\n\tat A.a(A:1)"},
		"an exception that was logged": {"ERROR Main: failed\njava.lang.IllegalStateException: no input\n\tat Main.main(Main.java:1)\nINFO bye\n",
			"java.lang.IllegalStateException: no input", "java.lang.IllegalStateException: no input\n\tat Main.main(Main.java:1)"},
		"python": {"starting\nTraceback (most recent call last):\n  File \"job.py\", line 3, in <module>\n    main()\nValueError: no rows\nINFO bye\n",
			"ValueError: no rows", "Traceback (most recent call last):\n  File \"job.py\", line 3, in <module>\n    main()\nValueError: no rows"},
		"a task": {"Exception in thread \"main\" " + stageFailed + "\nCaused by: java.io.IOException: no disk\n\t... 9 more", "java.io.IOException: no disk",
			short("Exception in thread \"main\" "+stageFailed) + "\nCaused by: java.io.IOException: no disk"},
		"a task without a cause": {strings.ReplaceAll(stageFailed, "java.io.IOException: no disk", "ExecutorLostFailure (executor 2 exited)"),
			"ExecutorLostFailure (executor 2 exited)", short(strings.ReplaceAll(stageFailed, "java.io.IOException: no disk", "ExecutorLostFailure (executor 2 exited)"))},
		"java beneath python": {"Traceback (most recent call last):\n  File \"job.py\", line 3\npy4j.protocol.Py4JJavaError: An error occurred while calling o42.count.\n: " + stageFailed,
			"java.io.IOException: no disk", "Traceback (most recent call last):\n  File \"job.py\", line 3\npy4j.protocol.Py4JJavaError: An error occurred while calling o42.count.\n" + short(stageFailed)},
		"python beneath java": {"Exception in thread \"main\" " + inWorker + "\nDriver stacktrace:\nCaused by: " + inWorker, "ValueError: no rows",
			"Exception in thread \"main\" " + inWorker + "\nDriver stacktrace:\nCaused by: " + inWorker},
		"latin-1":                     {"\xc9chec\n", "Échec", "Échec"},
		"a traceback that is cut off": {"Traceback (most recent call last):\n  File", "  File", "Traceback (most recent call last):\n  File"},
		"only a traceback's title":    {"Traceback (most recent call last):\n", "Traceback (most recent call last):", "Traceback (most recent call last):"},
		"a shell":                     {"one\r\n\nsh: 1: sparc-submit: not found\n", "sh: 1: sparc-submit: not found", "one\nsh: 1: sparc-submit: not found"},
		"an error in a log":           {"12:00 ERROR Main: no input\n12:01 INFO bye\n", "12:00 ERROR Main: no input", "12:00 ERROR Main: no input"},
		"nothing":                     {"\n", "", ""},
		"only what mesos wrote":       {"I1217 12:00:00.123456  4711 exec.cpp:164] Version: 1.11.0\n", "", ""},
		"only what clusterd wrote":    {"I20261217 12:00:00.123456  4711 exec.cpp:164] Version: 1.11.0\n", "", ""},
		"an error of clusterd": {"E20261217 12:00:00.123456 4711 fetcher.cpp:613] EXIT with status 1: Failed to fetch\n",
			"Failed to fetch", "Failed to fetch"},
		"a jar that is missing": {notFetched, "Failed to fetch 'http://h/app.jar': Error downloading resource, received HTTP return code 404", "Failed to fetch 'http://h/app.jar': Error downloading resource, received HTTP return code 404"},
		"a wrong main class":    {"26/12/21 10:33:14 WARN NativeCodeLoader: Unable to load\nError: Failed to load class play.Nope.\n" + bye, "Error: Failed to load class play.Nope.", "Error: Failed to load class play.Nope."},
		"only an exit code":     {lostTask + bye, "", strings.ReplaceAll(strings.TrimSpace(lostTask+bye), "\n\n", "\n")},
	} {
		if f := query.Diagnose(c.stderr); f.Reason != c.reason || f.Stderr != c.shown {
			t.Errorf("%s: %q\n%s\nwant %q\n%s", name, f.Reason, f.Stderr, c.reason, c.shown)
		}
	}
}

// short is a trace with three frames of each stack.
func short(trace string) string {
	return strings.ReplaceAll(trace, "\tat org.example.Task.d(Task.scala:4)\n", "")
}

func FuzzStderr(f *testing.F) {
	f.Add(uncaught)
	f.Add(strings.Repeat("ü", 5000) + "\n" + strings.Repeat("line\n", 1000))
	f.Add("Traceback (most recent call last):\nx\xff")
	f.Fuzz(func(t *testing.T, stderr string) {
		got := query.Diagnose(stderr)
		if len(got.Reason) > 500 || len(got.Stderr) > 2048 || !utf8.ValidString(got.Reason+got.Stderr) {
			t.Errorf("Stderr = %q, want valid UTF-8, with at most 500 bytes of reason and 2048 of excerpt", got)
		}
	})
}

func TestStderrIgnoresColorCodes(t *testing.T) {
	got := query.Diagnose("\x1b[1;31mTraceback (most recent call last):\x1b[0m\n" +
		"  File \"job.py\", line 6\n\x1b[1;35mKeyError\x1b[0m: 'amount'\n")
	if !strings.HasPrefix(got.Reason, "KeyError: 'amount'") {
		t.Errorf(`reason = %q, want the prefix "KeyError: 'amount'"`, got.Reason)
	}
	if strings.Contains(got.Stderr, "\x1b") {
		t.Errorf("excerpt = %q, want no escape sequences", got.Stderr)
	}
}
