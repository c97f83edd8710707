package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/configfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// This file reads the two kinds of configuration files: those with a command's flags, and those with Spark properties.

// ApplyConfigFile sets flags from the file at path, except for those that the command line has set. The keys in the
// file must be flags of known, a fresh command that is used only to validate them. Any problem with the file is a usage
// error.
func ApplyConfigFile(path string, flags *pflag.FlagSet, known *cobra.Command) (*configfile.File, error) {
	normalizeValues(known) // ApplyConventions has not seen this command
	file, err := configfile.Apply(path, flags, known)
	if err != nil {
		return nil, UsageError("%w", err)
	}
	return file, nil
}

// PropertyFlags are the flags that say where a daemon's spark.* properties come from.
type PropertyFlags struct {
	File string   // --properties-file
	Conf []string // --conf
}

// Load reads the properties with Spark's precedence: --conf overrides $SPARK_DAEMON_JAVA_OPTS, which overrides the
// file. It ignores keys other than spark.*. path is the file that was read, or "" if there was none.
func (f *PropertyFlags) Load() (_ sparkconf.Conf, path string, err error) {
	path = cmp.Or(f.File, DefaultPropertiesFile())
	props, err := ReadProperties(path)
	if err != nil {
		return sparkconf.Conf{}, path, err
	}
	system, err := sparkconf.JavaProperties(os.Getenv("SPARK_DAEMON_JAVA_OPTS"))
	if err != nil {
		return sparkconf.Conf{}, path, UsageError("SPARK_DAEMON_JAVA_OPTS: %w", err)
	}
	overrides := make(map[string]string)
	for _, kv := range f.Conf {
		k, v, found := strings.Cut(kv, "=")
		if !found {
			return sparkconf.Conf{}, path, UsageError("--conf %s: must be KEY=VALUE", kv)
		}
		if strings.HasPrefix(k, "spark.") {
			overrides[k] = v
		}
	}
	for _, source := range []map[string]string{props, system, overrides} {
		sparkconf.NormalizeDaemon(source)
	}
	return sparkconf.New(props).With(system).With(overrides), path, nil
}

// ReadProperties reads a file of Spark properties. If path is empty, it returns none.
func ReadProperties(path string) (map[string]string, error) {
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
	props, err := sparkconf.ParseProperties(file)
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
