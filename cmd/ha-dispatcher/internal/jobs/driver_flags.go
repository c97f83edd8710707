package jobs

import (
	"cmp"
	"maps"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// DriverFlags holds the flags that describe a driver, most of which are spark-submit's. 'submit', 'schedule set' and
// 'schedule update' share them.
//
// Nearly every flag sets a Spark property. For a new flag that takes the value of a property, a row in textFlags is
// enough.
type DriverFlags struct {
	Class  string // the value of --class
	Upload bool   // the value of --upload

	flags     *pflag.FlagSet // the command's flags, which hold the values of textFlags
	spark     sparkOptions
	command   string
	cores     float64
	supervise bool
	conf, env []string
	files     [][]string // files[i] is the value of the flag fileLists[i]
}

// textFlags lists the flags that each set one Spark property to their value.
var textFlags = []struct{ flag, property, usage string }{
	{"name", sparkconf.AppName.Name, "name of the application"},
	{"memory", sparkconf.DriverMemory.Name, "memory of the driver, such as 1g; also --driver-memory (default 1g)"},
	{"queue", sparkconf.Queue.Name, "queue to submit the driver to"},
	{"max-run-time", sparkconf.MaxRunTime.Name, "kill the driver if an attempt runs for this long, such as 2h"},
	{"max-queue-time", sparkconf.MaxQueueTime.Name, "kill the driver if it waits in the queue for this long"},
	{"keep-for", sparkconf.KeepFor.Name, "how long to retain the driver after it ends, such as 7d"},
	{"driver-class-path", sparkconf.DriverClassPath.Name, "additional class path of the driver, on its agent"},
	{"driver-default-class-path", sparkconf.DriverDefaultClassPath.Name, "class path that Spark 4 adds to --driver-class-path"},
	{"driver-java-options", sparkconf.DriverJavaOptions.Name, "additional options for the driver's JVM"},
	{"driver-library-path", sparkconf.DriverLibraryPath.Name, "additional path for the driver's native libraries, on its agent"},
	{"executor-cores", sparkconf.ExecutorCores.Name, "cores of each executor"},
	{"executor-memory", sparkconf.ExecutorMemory.Name, "memory of each executor, such as 4g"},
	{"num-executors", sparkconf.ExecutorInstances.Name, "number of executors"},
	{"total-executor-cores", sparkconf.CoresMax.Name, "cores of all executors together"},
	{"exclude-packages", sparkconf.JarsExcludes.Name, "dependencies of --packages to leave out, as GROUP:ARTIFACT separated by commas"},
	{"repositories", sparkconf.JarsRepositories.Name, "additional Maven repositories for --packages, separated by commas"},
	{"principal", sparkconf.KerberosPrincipal.Name, "Kerberos principal of the driver"},
	{"keytab", sparkconf.KerberosKeytab.Name, "path of the keytab for --principal on the agents; it is not uploaded"},
}

// Register adds the flags to fl. As in spark-submit, parsing then stops at the first argument, so that all later ones
// reach the application.
func (f *DriverFlags) Register(fl *pflag.FlagSet) {
	fl.SetInterspersed(false)
	fl.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "driver-memory" || name == "driver-cores" { // spark-submit's names are aliases
			name = strings.TrimPrefix(name, "driver-")
		}
		return pflag.NormalizedName(name)
	})
	f.flags = fl
	f.declare(fl)
	cli.Optional(fl, "name", "class", "command", "deploy-mode", "memory", "executor-cores", "executor-memory", "num-executors",
		"jars", "files", "archives", "py-files", "packages", "exclude-packages", "repositories", "principal", "keytab",
		"driver-class-path", "driver-default-class-path", "driver-java-options", "driver-library-path")
}

// GroupDriverFlags arranges the flags of DriverFlags into groups in the help of c. The caller groups --class,
// --command, --name and --verbose together with its own flags.
func GroupDriverFlags(c *cobra.Command) {
	cli.GroupFlags(c, "Files and libraries", "upload", "jars", "py-files", "files", "archives", "packages", "exclude-packages",
		"repositories")
	cli.GroupFlags(c, "Resources", "cores", "memory", "num-executors", "executor-cores", "executor-memory",
		"total-executor-cores")
	cli.GroupFlags(c, "Queue, retries and time limits", "queue", "supervise", "max-queue-time", "max-run-time", "keep-for")
	cli.GroupFlags(c, "Spark properties", "conf", "properties-file", "extra-properties-file", "load-spark-defaults",
		"deploy-mode")
	cli.GroupFlags(c, "The driver's environment", "env", "driver-java-options", "driver-class-path", "driver-default-class-path",
		"driver-library-path", "principal", "keytab")
}

// declare defines the flags in fl.
func (f *DriverFlags) declare(fl *pflag.FlagSet) {
	f.spark.register(fl)
	for _, text := range textFlags {
		fl.String(text.flag, "", text.usage)
	}
	f.files = make([][]string, len(fileLists))
	for i, list := range fileLists {
		fl.StringSliceVar(&f.files[i], list.flag, nil, list.usage)
	}
	fl.StringVar(&f.command, "command", "", "run this shell command instead of a Spark application")
	fl.StringVar(&f.Class, "class", "", "main class of the jar")
	fl.Float64Var(&f.cores, "cores", 0, "cores of the driver; also --driver-cores (default 1)")
	// cli.ApplyConventions would add this check, but Parse uses a command that is not in the tree.
	cli.NormalizeFlag(fl.Lookup("cores"), cli.RequireFinite)
	fl.BoolVar(&f.Upload, "upload", false, UploadUsage)
	fl.BoolVar(&f.supervise, "supervise", false, "restart the driver when it fails")
	fl.StringArrayVarP(&f.conf, "conf", "c", nil, "Spark property KEY=VALUE")
	fl.StringArrayVar(&f.env, "env", nil, "environment variable NAME=VALUE of the driver")
}

// request builds the submission. args are the application and its arguments, and must be empty with --command.
func (f *DriverFlags) request(c *cobra.Command, args []string) (api.CreateRequest, error) {
	r := api.CreateRequest{EnvironmentVariables: map[string]string{}, MainClass: f.Class}
	properties, _, err := f.properties(c)
	if err != nil {
		return r, err
	}
	r.SparkProperties = properties
	switch {
	case f.command != "" && len(args) > 0:
		return r, cli.UsageError("--command cannot be combined with an application file or arguments; put the whole command in quotes")
	case f.command == "" && sparkconf.IsServer(f.Class) && (len(args) == 0 || strings.HasPrefix(args[0], "-")):
		r.AppArgs = args
	case f.command == "" && (len(args) == 0 || args[0] == ""):
		return r, cli.UsageError("name the jar or .py file of an application, or a shell command with --command\nSee '%s --help'",
			c.CommandPath())
	case f.command != "":
		// A command that is set with --conf takes precedence over --command.
		if _, set := properties[sparkconf.DriverCommand.Name]; !set {
			properties[sparkconf.DriverCommand.Name] = f.command
		}
	default:
		if r.AppResource, err = f.LocateApplication(args[0]); err != nil {
			return r, err
		}
		r.AppArgs = args[1:]
	}
	properties[sparkconf.AppName.Name] = cmp.Or(properties[sparkconf.AppName.Name],
		f.Class, sparkconf.NameOfCommand(f.command), nameOfResource(r.AppResource))
	f.spark.printIfVerbose(c, properties)
	return r, nil
}

// Parse builds a submission from args, which are the flags and arguments of 'submit' as they follow -- on the command
// line of outer. outer must have an --upload flag, which applies to the submission if it is set.
func (f *DriverFlags) Parse(outer *cobra.Command, args []string) (api.CreateRequest, error) {
	c := &cobra.Command{Use: "submit"}
	c.SetErr(outer.ErrOrStderr())
	f.Register(c.Flags())
	if upload := outer.Flags().Lookup("upload"); upload.Changed {
		if err := c.Flags().Set(upload.Name, upload.Value.String()); err != nil {
			return api.CreateRequest{}, err
		}
	}
	if len(args) == 0 {
		return api.CreateRequest{}, cli.UsageError("specify what to submit after --, as for 'ha-dispatcher submit'")
	}
	if err := cli.CheckFlagValues(c.Flags(), args); err != nil {
		return api.CreateRequest{}, err
	}
	if err := c.Flags().Parse(args); err != nil {
		return api.CreateRequest{}, cli.UsageError("after --: %v; see 'ha-dispatcher submit --help'", err)
	}
	if c.Flags().NArg() > 0 && strings.TrimSpace(c.Flags().Arg(0)) == "" {
		return api.CreateRequest{}, cli.UsageError("the application after -- is empty. Is a variable unset?")
	}
	return f.request(c, c.Flags().Args())
}

// PropertyChanges returns the changes that the flags make to the properties of a schedule. A nil value removes the
// property, and results from a flag with an empty value.
func (f *DriverFlags) PropertyChanges(c *cobra.Command) (map[string]*string, error) {
	properties, emptied, err := f.properties(c)
	if err != nil {
		return nil, err
	}
	if f.command != "" {
		properties[sparkconf.DriverCommand.Name] = f.command
	} else if f.flags.Changed("command") {
		emptied = append(emptied, sparkconf.DriverCommand.Name)
	}
	if f.flags.Changed("supervise") {
		properties[sparkconf.Supervise.Name] = strconv.FormatBool(f.supervise)
	}
	f.spark.printIfVerbose(c, properties)
	out := map[string]*string{}
	for key, value := range properties {
		out[key] = &value
	}
	for _, key := range emptied {
		out[key] = nil
	}
	return out, nil
}

// properties returns the properties that the flags other than --command set. As in spark-submit, a dedicated flag
// overrides --conf, which overrides the properties files.
//
// emptied lists the properties whose flags were given with an empty value.
func (f *DriverFlags) properties(c *cobra.Command) (result map[string]string, emptied []string, err error) {
	if err := f.spark.check(f.flags); err != nil {
		return nil, nil, err
	}
	if result, err = f.spark.readFiles(c); err != nil {
		return nil, nil, err
	}
	if f.command != "" {
		delete(result, sparkconf.DriverCommand.Name)
	}
	fromConf, err := f.confProperties()
	if err != nil {
		return nil, nil, err
	}
	maps.Copy(result, fromConf)
	sparkconf.NormalizeSubmission(result)
	set := func(flag, key, value string) {
		if value != "" {
			result[key] = value
		} else if f.flags.Changed(flag) {
			emptied = append(emptied, key)
		}
	}
	for i, list := range fileLists {
		files := f.files[i]
		// Without the dedicated flag, resolve the paths that a properties file lists. A list from --conf is sent as it
		// is.
		if _, verbatim := fromConf[list.property]; !verbatim && len(files) == 0 {
			files = sparkconf.View(result).List(list.property)
		}
		for j := range files {
			if files[j], err = f.locate(list.resolve, files[j]); err != nil {
				return nil, nil, err
			}
		}
		set(list.flag, list.property, strings.Join(files, ","))
	}
	for _, text := range textFlags {
		set(text.flag, text.property, sparkconf.Normalize(text.property, f.flags.Lookup(text.flag).Value.String()))
		if value, found := result[text.property]; found && cli.CheckNotEmpty(f.flags.Lookup(text.flag), value) != nil {
			return nil, nil, console.EmptyFlag(text.property) // in --conf or a properties file
		}
	}
	if f.flags.Changed("cores") {
		result[sparkconf.DriverCores.Name] = strconv.FormatFloat(f.cores, 'f', -1, 64)
	}
	if f.supervise {
		result[sparkconf.Supervise.Name] = "true"
	}
	return result, emptied, checkExecutors(f.flags, sparkconf.View(result))
}

// confProperties returns the properties that --conf and --env set.
func (f *DriverFlags) confProperties() (map[string]string, error) {
	out := map[string]string{}
	for _, option := range []struct {
		flag, form, prefix string
		pairs              []string
	}{
		{"--conf", "KEY=VALUE", "", f.conf}, {"--env", "NAME=VALUE", sparkconf.DriverEnv.Name, f.env},
	} {
		for _, text := range option.pairs {
			key, value, err := cli.SplitKeyValue(option.flag, text, option.form)
			if err != nil {
				return nil, err
			}
			out[option.prefix+key] = value
		}
	}
	return out, nil
}
