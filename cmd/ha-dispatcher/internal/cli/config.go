package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// This file reads the two kinds of configuration files: those with a command's flags, and those with Spark properties.

// ApplyConfigFile sets flags from the file at path, except for those that the command line has set. The keys in the
// file must be flags of known, a fresh command that is used only to validate them. Any problem with the file is a usage
// error. The ConfigFile is nil only if the file could not be read.
func ApplyConfigFile(path string, flags *pflag.FlagSet, known *cobra.Command) (*ConfigFile, error) {
	normalizeValues(known) // ApplyConventions has not seen this command
	file, err := ApplyConfig(path, flags, known, checkSetting)
	if err != nil {
		return file, WithExitCode(ExitUsage, err)
	}
	return file, nil
}

// checkSetting checks a value in a configuration file, while its line is still known.
func checkSetting(f *pflag.Flag, value string) error {
	err := CheckNotEmpty(f, value)
	if err == nil && f.Name == "conf" {
		_, _, err = SplitKeyValue("--conf", value, "KEY=VALUE")
	}
	return err
}

// PropertyFlags are the flags that say where a daemon's spark.* properties come from.
type PropertyFlags struct {
	File string   // --properties-file
	Conf []string // --conf
}

// Load reads the properties with Spark's precedence: --conf overrides $SPARK_DAEMON_JAVA_OPTS, which overrides the
// file. It ignores keys other than spark.*. The error lists every mistake, and the result has what could be read.
func (f *PropertyFlags) Load() (sparkconf.Conf, error) {
	props, fileErr := ReadProperties(f.Path(), func(int) {})
	system, systemErr := sparkconf.JavaProperties(os.Getenv("SPARK_DAEMON_JAVA_OPTS"))
	if systemErr != nil {
		systemErr = UsageError("SPARK_DAEMON_JAVA_OPTS: %w", systemErr)
	}
	overrides := make(map[string]string)
	var confErr error
	for _, kv := range f.Conf {
		k, v, err := SplitKeyValue("--conf", kv, "KEY=VALUE")
		if err != nil {
			confErr = errors.Join(confErr, err)
		} else if strings.HasPrefix(k, "spark.") {
			overrides[k] = v
		}
	}
	for _, source := range []map[string]string{props, system, overrides} {
		sparkconf.NormalizeDaemon(source)
	}
	err := errors.Join(console.BlameSettings(fileErr, "properties-file"), systemErr, console.BlameSettings(confErr, "conf"))
	return sparkconf.New(props).With(system).With(overrides), err
}

// SplitKeyValue splits text, the KEY=VALUE argument of option. The value may be empty, but the key may not. form is the
// syntax to show in the error.
func SplitKeyValue(option, text, form string) (key, value string, err error) {
	key, value, found := strings.Cut(text, "=")
	switch {
	case !found || key == "":
		return "", "", UsageError("%s %s: must be %s", option, withoutValue(text), form)
	case strings.ContainsFunc(key, unicode.IsSpace):
		return "", "", UsageError("%s %q: must be %s, without white space before the =", option, withoutValue(key), form)
	}
	return key, value, nil
}

// leadingKey matches the key at the start of a malformed pair, and the separator after it.
var leadingKey = regexp.MustCompile(`^\s*[\pL\pN_.-]*\s*[=:]?`)

// withoutValue returns a malformed pair for an error. It replaces everything after the key, which may be a secret, with "…".
func withoutValue(text string) string {
	if key := leadingKey.FindString(text); key != text {
		return key + "…"
	}
	return text
}

// Path returns the properties file that Load reads, or "" if there is none.
func (f *PropertyFlags) Path() string { return cmp.Or(f.File, DefaultPropertiesFile()) }

// Position returns PATH:LINE for the first of the named properties that has its value from the properties file, or "".
func (f *PropertyFlags) Position(names []string) string {
	raw, _ := textfile.Read(f.Path()) // Load has reported any error
	system, _ := sparkconf.JavaProperties(os.Getenv("SPARK_DAEMON_JAVA_OPTS"))
	for _, name := range names {
		_, overridden := system[name]
		if overridden || slices.ContainsFunc(f.Conf, func(kv string) bool { return strings.HasPrefix(kv, name+"=") }) {
			continue
		}
		for i, line := range slices.Backward(strings.Split(string(raw), "\n")) {
			entry, _ := sparkconf.ParseProperties(strings.NewReader(line))
			if _, found := entry[name]; found {
				return fmt.Sprintf("%s:%d", f.Path(), i+1)
			}
		}
	}
	return ""
}

// ReadProperties reads a file of Spark properties. If path is empty, it returns none. It calls ignored with the number
// of each line whose key does not start with "spark.".
func ReadProperties(path string, ignored func(line int)) (map[string]string, error) {
	if path == "" {
		return nil, nil
	}
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("properties file %s does not exist", path)
	}
	if err != nil {
		return nil, fmt.Errorf("properties file: %w", err)
	}
	defer file.Close()
	props, err := sparkconf.ParsePropertiesFunc(file, ignored)
	if err != nil {
		return nil, fmt.Errorf("properties file %s: %w", path, err)
	}
	return props, nil
}

// DefaultPropertiesFile returns the path of spark-defaults.conf in $SPARK_CONF_DIR, or else in $SPARK_HOME/conf. It
// returns "" if there is no such file.
func DefaultPropertiesFile() string {
	dir := os.Getenv("SPARK_CONF_DIR")
	if dir == "" && os.Getenv("SPARK_HOME") != "" {
		dir = filepath.Join(os.Getenv("SPARK_HOME"), "conf")
	}
	if dir == "" {
		return ""
	}
	path := filepath.Join(dir, "spark-defaults.conf")
	if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() {
		return ""
	}
	return path
}
