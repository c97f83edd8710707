package spark

import (
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file speeds up the start of Spark's JVMs with class data sharing archives, in which Java stores classes that it
// has already loaded. It generates shell commands that run before the JVM, and that create, verify and select an archive
// on that host.
//
// Java ignores an archive that does not match, so a stale one is harmless. The commands change only Java options: if an
// archive would need any other change, none is used.

// sharedScript is a template with placeholders of the form @NAME@, which prepare fills in. The other two scripts are the
// alternatives for its @WRITE@.
var (
	//go:embed classdata.sh
	sharedScript string
	//go:embed driver.sh
	driverScript string
	//go:embed executor.sh
	executorScript string

	optionRegexp = regexp.MustCompile(ClassDataOption)
)

// ClassDataOfDriver returns shell commands that speed up any driver that the same shell starts afterwards. They must
// run after Spark's scripts have set SPARK_HOME and read spark-env.sh.
func ClassDataOfDriver() string {
	return prepare(`"$SPARK_HOME"`, "SPARK_SUBMIT_OPTS", `mkdir -p "$hour" && mkdir "$hour/driver"`, driverScript)
}

// ClassDataOfExecutor is like ClassDataOfDriver, for an executor whose Spark is installed in home.
func ClassDataOfExecutor(home string) string {
	// This mkdir also fails if a driver on this host has tried in the same hour, which is likelier to succeed.
	return prepare(mesosutil.ShellWord(home), "SPARK_EXECUTOR_OPTS", `mkdir "$hour"`, executorScript)
}

// prepare fills in the script. home is a shell word for Spark's directory, and optionsVariable names the environment
// variable that holds the JVM's options. claimCommand succeeds only for the first JVM to try, and writeScript has
// the commands that make that JVM write an archive.
func prepare(home, optionsVariable, claimCommand, writeScript string) string {
	return strings.NewReplacer(
		"@HOME@", home,
		"@OPTIONS@", optionsVariable,
		"@CONCERNS@", ClassDataOption,
		"@FIRST@", claimCommand,
		"@WRITE@", withoutComments(writeScript),
	).Replace(withoutComments(sharedScript))
}

// withoutComments removes the lines of a script that have only a comment. The script becomes part of a task's command,
// whose size is limited.
func withoutComments(script string) string {
	var out strings.Builder
	out.Grow(len(script))
	for line := range strings.Lines(script) {
		if !strings.HasPrefix(strings.TrimLeft(line, " "), "#") {
			out.WriteString(line)
		}
	}
	return out.String()
}

// ClassDataOption matches the Java options that control class data sharing. It is also valid for grep -E.
const ClassDataOption = "Xshare|SharedArchive|ArchiveClasses|XX:AOT"

// HasClassData reports whether the Java options already configure class data sharing.
func HasClassData(options string) bool { return optionRegexp.MatchString(options) }

// ClassDataDir creates and returns the directory for archives, which is the same that classdata.sh uses. Each Unix user has
// their own, because anyone who can write to it can run code in these JVMs. It fails if the path exists, but is not a
// directory of this user.
func ClassDataDir() (string, error) {
	dir := fmt.Sprintf("/var/tmp/ha-dispatcher-%d", os.Geteuid())
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return "", err
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); !info.IsDir() || !ok || int(owner.Uid) != os.Geteuid() {
		return "", fmt.Errorf("%s belongs to another user: ask them to remove it", dir)
	}
	return dir, nil
}
