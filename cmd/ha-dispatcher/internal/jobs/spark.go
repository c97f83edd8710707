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
	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// 'ha-dispatcher spark' runs a program whose Spark drivers get their executors from the nodes, without changing the
// Spark installation. It relies on the fact that Spark starts its drivers through the bash script spark-class.
//
// The command points BASH_ENV at spark_startup.bash, which bash then reads before every script. If the script is
// spark-class, and is about to start SparkSubmit, the startup file sources spark_hook.bash. The hook adds the master,
// the plug-in and an archive of classes.

var (
	//go:embed spark_startup.bash
	sparkStartup string
	//go:embed spark_hook.bash
	sparkHook string
)

// newSpark returns the 'spark' command. On success, the command does not return, because the program replaces the
// process.
func newSpark() *cobra.Command {
	var cf cli.ClientFlags
	c := &cobra.Command{
		Use:   "spark COMMAND [ARGUMENT]…",
		Short: "Run a Spark program on this machine, with executors from the nodes",
		Long: `Runs pyspark, spark-submit or any other program, such as Python, that starts a driver through Spark's scripts. The
driver runs on this machine and gets its executors from the nodes, unless another Spark master is configured. The rest of
Spark's configuration is unchanged.`,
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
			// ENOEXEC suggests a script without a #! line. Run it with sh, as a shell would.
			if err = syscall.Exec(program, args, os.Environ()); errors.Is(err, syscall.ENOEXEC) {
				err = syscall.Exec("/bin/sh", append([]string{"sh"}, sourceArgs(program, args[1:])...), os.Environ())
			}
			return fmt.Errorf("cannot run %s: %w", program, err)
		},
	}
	cli.PassesArguments(c)
	c.Flags().SetInterspersed(false)
	cf.RegisterWithoutJSON(c)
	return c
}

// setSparkEnvironment changes the environment of this process so that every spark-class that descends from it runs
// sparkHook. It sets none of Spark's variables itself, because only the hook knows which Spark runs, with which
// configuration, and whether as a driver.
func setSparkEnvironment(cf *cli.ClientFlags) error {
	jar, err := cacheForSpark(".jar", sparkplugin.Jar)
	if err != nil {
		return err
	}
	placeholders := strings.NewReplacer("@ARCHIVE@", spark.ClassDataOfDriver(), "@CONCERNS@", spark.ClassDataOption)
	hook, err := cacheForSpark(".bash", []byte(placeholders.Replace(sparkHook)))
	if err != nil {
		return err
	}
	startup, err := cacheForSpark(".bash", []byte(strings.ReplaceAll(sparkStartup, "@HOOK@", hook)))
	if err != nil {
		return err
	}
	servers := strings.Join(cf.Servers, ",")
	// An empty value unsets the variable.
	env := map[string]string{
		"BASH_ENV":                   startup,
		"POSIXLY_CORRECT":            "", // makes bash ignore BASH_ENV; spark-class unsets it too
		"HA_DISPATCHER_SPARK_JAR":    jar,
		"HA_DISPATCHER_SPARK_MASTER": "spark+mesos://" + servers,
		"HA_DISPATCHER_SERVERS":      servers,
		"HA_DISPATCHER_TOKEN_FILE":   absoluteIfSet(cf.TokenFile),
		"HA_DISPATCHER_CA":           absoluteIfSet(cf.CAFile),
	}
	// Override an inherited MASTER. One that a script sets later still applies.
	if _, set := os.LookupEnv("MASTER"); set {
		env["MASTER"] = env["HA_DISPATCHER_SPARK_MASTER"]
	}
	// The startup file also reads the user's own BASH_ENV. If BASH_ENV is in our directory, this command runs inside
	// another 'ha-dispatcher spark', which has already saved the user's value.
	if userBashEnv := os.Getenv("BASH_ENV"); filepath.Dir(userBashEnv) != filepath.Dir(startup) {
		env["HA_DISPATCHER_BASH_ENV"] = userBashEnv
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

// absoluteIfSet makes path absolute, so that it stays valid if a program changes its directory. An empty path stays
// empty.
func absoluteIfSet(path string) string {
	if absolute, err := filepath.Abs(path); path != "" && err == nil {
		return absolute
	}
	return path
}

// cacheForSpark writes data to a file in the user's directory of class archives, and returns its path. The name
// contains a hash of data, so that the file never replaces another version that running drivers still use.
func cacheForSpark(extension string, data []byte) (string, error) {
	dir, err := spark.ClassDataDir()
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

// defaultMasterCommand is a shell command that gives MASTER a default without exporting it, as spark_startup.bash does for bash.
const defaultMasterCommand = `: "${MASTER=$HA_DISPATCHER_SPARK_MASTER}"; `

// plainShebang matches the #! line of an sh script. The second group has the options, which may only be -e, -u and -x.
var plainShebang = regexp.MustCompile(`^#! *(/bin/sh|/usr/bin/sh|/usr/bin/env +sh)( +-[eux]+)? *\n$`)

// withMaster rewrites a command that runs an sh script so that the script sees MASTER. This is needed because sh does
// not read BASH_ENV. It handles 'SCRIPT', 'sh SCRIPT' and 'sh -c COMMAND', and returns other commands unchanged.
// program is the path of args[0].
func withMaster(program string, args []string) (string, []string) {
	if name := filepath.Base(program); name != "sh" && name != "dash" {
		if shebang := plainShebang.FindStringSubmatch(readFirstLine(program)); shebang != nil {
			return "/bin/sh", slices.Concat([]string{"sh"}, strings.Fields(shebang[2]), sourceArgs(program, args[1:]))
		}
		return program, args
	}
	switch {
	case len(args) > 2 && args[1] == "-c":
		return program, slices.Concat(args[:2], []string{defaultMasterCommand + args[2]}, args[3:])
	case len(args) > 1 && readFirstLine(args[1]) != "":
		return program, slices.Concat(args[:1], sourceArgs(args[1], args[2:]))
	}
	return program, args
}

// sourceArgs returns the arguments that make sh run defaultMasterCommand and then source script. The script sees the same $0 and
// arguments as if it had been run directly.
func sourceArgs(script string, args []string) []string {
	return append([]string{"-c", defaultMasterCommand + ". " + mesosutil.ShellWord(absoluteIfSet(script)), script}, args...)
}

// readFirstLine returns the first line of a file, or its beginning if the line is long. It returns "" unless path is a
// readable regular file, so it never consumes input from a pipe.
func readFirstLine(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	const maxLineBytes = 256
	line, _ := bufio.NewReader(io.LimitReader(f, maxLineBytes)).ReadString('\n')
	return line
}
