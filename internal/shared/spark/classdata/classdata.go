// Package classdata speeds up the start of Spark's JVMs with class data sharing archives. Java ignores an archive
// that does not match, so a stale one is harmless. The package changes only Java options: if an archive would need
// any other change, none is used.
package classdata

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

var (
	//go:embed classdata.sh
	script string
	//go:embed driver.sh
	driver string
	//go:embed executor.sh
	executor string

	option = regexp.MustCompile(OptionPattern)
)

// PrepareDriver returns shell commands that speed up any driver that the same shell starts afterwards. They must
// run after Spark's scripts have set SPARK_HOME and read spark-env.sh.
func PrepareDriver() string {
	return prepare(`"$SPARK_HOME"`, "SPARK_SUBMIT_OPTS", `mkdir -p "$hour" && mkdir "$hour/driver"`, driver)
}

// PrepareExecutor is like PrepareDriver, for an executor whose Spark is installed in home.
func PrepareExecutor(home string) string {
	return prepare(mesosutil.ShellWord(home), "SPARK_EXECUTOR_OPTS", `mkdir "$hour"`, executor) // defer to a driver on this host, which is likelier to succeed
}

// prepare fills in the script. home is a shell word for Spark's directory, and options names the environment
// variable that holds the JVM's options. first is a command that succeeds only for the first JVM to try, and write
// is the commands that make that JVM write an archive.
func prepare(home, options, first, write string) string {
	return strings.NewReplacer("@HOME@", home, "@OPTIONS@", options, "@CONCERNS@", OptionPattern, "@FIRST@", first, "@WRITE@", withoutComments(write)).
		Replace(withoutComments(script))
}

// withoutComments removes the lines of a script that only have a comment.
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

// OptionPattern matches the Java options that control class data sharing. It is also valid for grep -E.
const OptionPattern = "Xshare|SharedArchive|ArchiveClasses|XX:AOT"

// IsConfigured reports whether the Java options already configure class data sharing.
func IsConfigured(options string) bool { return option.MatchString(options) }

// Dir creates and returns the archive directory. Each user has their own, because anyone who can write to it can
// run code in these JVMs.
func Dir() (string, error) {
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
