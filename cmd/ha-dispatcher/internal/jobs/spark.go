package jobs

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/classdata"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

var (
	//go:embed spark_startup.bash
	sparkStartup string
	//go:embed spark_hook.bash
	sparkHook string
)

func newSpark() *cobra.Command {
	var cf cli.ClientFlags
	c := &cobra.Command{
		Use:   "spark COMMAND [ARGUMENT]…",
		Short: "Run a Spark program on this machine, with executors from the nodes",
		Long: `Runs pyspark, spark-submit or any other program that starts a driver through Spark's scripts, such as Python.
The driver runs on this machine and gets its executors from the nodes, unless another Spark master is configured.
The rest of Spark's configuration is unchanged.

The first run creates an archive of Spark's Java classes in the background, which makes later drivers start faster.`,
		Example: `  # Start an interactive session
  ha-dispatcher spark pyspark

  # Run an application in client mode
  ha-dispatcher spark spark-submit --conf spark.executor.instances=4 app.py

  # Run a Python program that creates its own SparkSession
  ha-dispatcher spark python3 app.py`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := cf.UseContext(); err != nil {
				return err
			}
			if cf.CertFile != "" {
				return cli.UsageError("Spark drivers authenticate with a token; use --token-file instead of --cert")
			}
			program, err := exec.LookPath(args[0])
			if err != nil {
				return cli.UsageError("%v; 'pip install pyspark' installs Spark", err)
			}
			if err := setSparkEnvironment(&cf); err != nil {
				return fmt.Errorf("%w; or use Spark with --jars ha-dispatcher-spark.jar and --master spark+mesos://HOST:PORT,…", err)
			}
			program, args = withMaster(program, args)
			if err = syscall.Exec(program, args, os.Environ()); errors.Is(err, syscall.ENOEXEC) { // a script without #!
				err = syscall.Exec("/bin/sh", append([]string{"sh"}, sourced(program, args[1:])...), os.Environ())
			}
			return fmt.Errorf("cannot run %s: %w", program, err)
		},
	}
	cli.PassesArguments(c)
	c.Flags().SetInterspersed(false)
	cf.RegisterWithoutJSON(c)
	return c
}

// setSparkEnvironment makes every spark-class that descends from this process run sparkHook. It sets none of
// Spark's variables itself, because only the hook knows which Spark runs, with which configuration, and whether
// as a driver.
func setSparkEnvironment(cf *cli.ClientFlags) error {
	jar, err := cacheForSpark(".jar", sparkplugin.Jar)
	if err != nil {
		return err
	}
	hook, err := cacheForSpark(".bash", []byte(strings.NewReplacer("@ARCHIVE@", classdata.PrepareDriver(), "@CONCERNS@", classdata.OptionPattern).Replace(sparkHook)))
	if err != nil {
		return err
	}
	startup, err := cacheForSpark(".bash", []byte(strings.ReplaceAll(sparkStartup, "@HOOK@", hook)))
	if err != nil {
		return err
	}
	servers := strings.Join(cf.Servers, ",")
	env := map[string]string{
		"BASH_ENV":                   startup,
		"POSIXLY_CORRECT":            "", // bash would ignore BASH_ENV; spark-class removes it, too
		"HA_DISPATCHER_SPARK_JAR":    jar,
		"HA_DISPATCHER_SPARK_MASTER": "spark+mesos://" + servers,
		"HA_DISPATCHER_SERVERS":      servers,
		"HA_DISPATCHER_TOKEN_FILE":   absoluteIfSet(cf.TokenFile),
		"HA_DISPATCHER_CA":           absoluteIfSet(cf.CAFile),
	}
	if _, set := os.LookupEnv("MASTER"); set { // override an inherited MASTER, but not one that a script sets later
		env["MASTER"] = env["HA_DISPATCHER_SPARK_MASTER"]
	}
	if own := os.Getenv("BASH_ENV"); filepath.Dir(own) != filepath.Dir(startup) { // otherwise, this is a nested invocation
		env["HA_DISPATCHER_BASH_ENV"] = own
	}
	for name, value := range env {
		if value == "" {
			err = errors.Join(err, os.Unsetenv(name))
		} else {
			err = errors.Join(err, os.Setenv(name, value))
		}
	}
	return err
}

// absoluteIfSet returns a path that stays valid if a program changes its directory.
func absoluteIfSet(path string) string {
	if absolute, err := filepath.Abs(path); path != "" && err == nil {
		return absolute
	}
	return path
}

// cacheForSpark writes a file to the directory of the archives, and returns its path. Its name depends on
// its content, because running drivers may use another version.
func cacheForSpark(extension string, data []byte) (string, error) {
	dir, err := classdata.Dir()
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(data)
	path := filepath.Join(dir, fmt.Sprintf("spark-%x%s", sum[:4], extension))
	if cached, err := os.ReadFile(path); err == nil && bytes.Equal(cached, data) {
		return path, nil
	}
	return path, durable.WriteFile(path, data, 0o600)
}

// setMaster gives a shell the variable MASTER without exporting it, as spark_startup.bash does for bash.
const setMaster = `: "${MASTER=$HA_DISPATCHER_SPARK_MASTER}"; `

var plainShebang = regexp.MustCompile(`^#! *(/bin/sh|/usr/bin/sh|/usr/bin/env +sh)( +-[eux]+)? *\n$`)

// withMaster rewrites a command that runs an sh script so that the script sees MASTER, since sh has no BASH_ENV.
// Other commands are returned unchanged. program is the path of args[0].
func withMaster(program string, args []string) (string, []string) {
	if name := filepath.Base(program); name != "sh" && name != "dash" {
		if shebang := plainShebang.FindStringSubmatch(readFirstLine(program)); shebang != nil {
			return "/bin/sh", slices.Concat([]string{"sh"}, strings.Fields(shebang[2]), sourced(program, args[1:]))
		}
		return program, args
	}
	switch {
	case len(args) > 2 && args[1] == "-c":
		return program, slices.Concat(args[:2], []string{setMaster + args[2]}, args[3:])
	case len(args) > 1 && readFirstLine(args[1]) != "":
		return program, slices.Concat(args[:1], sourced(args[1], args[2:]))
	}
	return program, args
}

// sourced returns the arguments with which sh runs a script after setMaster, with the usual $0.
func sourced(script string, args []string) []string {
	return append([]string{"-c", setMaster + ". " + mesosutil.ShellWord(absoluteIfSet(script)), script}, args...)
}

// readFirstLine returns the beginning of a regular file, or "".
func readFirstLine(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	const longest = 256
	line, _ := bufio.NewReader(io.LimitReader(f, longest)).ReadString('\n')
	return line
}
