package jobs

import (
	"cmp"
	"maps"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// DriverFlags holds the flags of 'submit' that describe a driver.
type DriverFlags struct {
	Class  string // the value of --class
	Upload bool   // the value of --upload

	flags     *pflag.FlagSet // has the values of textFlags
	spark     sparkOptions
	command   string
	cores     float64
	supervise bool
	conf, env []string
	files     [][]string // as in fileLists
}

// textFlags are the flags whose value becomes that of a property.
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

// Register adds the flags to those of a command. All are optional, because they only describe the driver.
func (s *DriverFlags) Register(fl *pflag.FlagSet) {
	fl.SetInterspersed(false)
	fl.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "driver-memory" || name == "driver-cores" { // as in spark-submit
			name = strings.TrimPrefix(name, "driver-")
		}
		return pflag.NormalizedName(name)
	})
	s.flags = fl
	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	s.declare(own)
	own.VisitAll(func(f *pflag.Flag) { cli.Optional(own, "--"+f.Name) })
	fl.AddFlagSet(own)
	cli.NeverAValue(fl, "--command", "--conf", "--env", "--queue", "--max-run-time", "--max-queue-time", "--keep-for")
	cli.NeverAValue(fl, "--jars", "--files", "--archives", "--py-files", "--packages")
	cli.NotARequiredValue(fl, "--name", "--class", "--supervise", "--cores", "--driver-cores", "--memory", "--driver-memory")
}

// GroupDriverFlags groups the flags of Register in the help, except those that say what to run, and --verbose.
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

func (s *DriverFlags) declare(fl *pflag.FlagSet) {
	s.spark.register(fl)
	for _, text := range textFlags {
		fl.String(text.flag, "", text.usage)
	}
	s.files = make([][]string, len(fileLists))
	for i, list := range fileLists {
		fl.StringSliceVar(&s.files[i], list.flag, nil, list.usage)
	}
	fl.StringVar(&s.command, "command", "", "run this shell command instead of a Spark application")
	fl.StringVar(&s.Class, "class", "", "main class of the jar")
	fl.Float64Var(&s.cores, "cores", 0, "cores of the driver; also --driver-cores (default 1)")
	cli.NormalizeFlag(fl.Lookup("cores"), cli.RequireFinite) // schedules parse these flags outside the tree of commands
	fl.BoolVar(&s.Upload, "upload", false, UploadUsage)
	fl.BoolVar(&s.supervise, "supervise", false, "restart the driver when it fails")
	fl.StringArrayVarP(&s.conf, "conf", "c", nil, "Spark property KEY=VALUE")
	fl.StringArrayVar(&s.env, "env", nil, "environment variable NAME=VALUE of the driver")
}

// request returns the submission of an application with its arguments, or of a shell command.
func (s *DriverFlags) request(c *cobra.Command, args []string) (api.CreateRequest, error) {
	r := api.CreateRequest{EnvironmentVariables: map[string]string{}, MainClass: s.Class}
	properties, _, err := s.properties(c)
	if err != nil {
		return r, err
	}
	r.SparkProperties = properties
	switch {
	case s.command != "" && len(args) > 0:
		return r, cli.UsageError("--command cannot be combined with an application file or arguments; put the whole command in quotes")
	case s.command == "" && (len(args) == 0 || args[0] == ""):
		return r, cli.UsageError("name the jar or .py file of an application, or a shell command with --command\nSee '%s --help'",
			c.CommandPath())
	case s.command != "":
		if _, set := properties[sparkconf.DriverCommand.Name]; !set {
			properties[sparkconf.DriverCommand.Name] = s.command
		}
	default:
		if r.AppResource, err = s.LocateApplication(args[0]); err != nil {
			return r, err
		}
		r.AppArgs = args[1:]
	}
	properties[sparkconf.AppName.Name] = cmp.Or(properties[sparkconf.AppName.Name],
		s.Class, sparkconf.NameOfCommand(s.command), nameOfResource(r.AppResource))
	s.spark.print(c, properties)
	return r, nil
}

// Parse reads the arguments of 'submit' that follow the flags of outer.
func (s *DriverFlags) Parse(outer *cobra.Command, args []string) (api.CreateRequest, error) {
	c := &cobra.Command{Use: "submit"}
	c.SetErr(outer.ErrOrStderr())
	s.Register(c.Flags())
	if upload := outer.Flags().Lookup("upload"); upload.Changed {
		if err := c.Flags().Set(upload.Name, upload.Value.String()); err != nil {
			return api.CreateRequest{}, err
		}
	}
	if len(args) == 0 {
		return api.CreateRequest{}, cli.UsageError("specify what to submit after --, as for 'ha-dispatcher submit'")
	}
	cli.WarnOfSwallowedFlags(c.Flags(), args, outer.ErrOrStderr())
	if err := c.Flags().Parse(args); err != nil {
		return api.CreateRequest{}, cli.UsageError("after --: %v; see 'ha-dispatcher submit --help'", err)
	}
	if c.Flags().NArg() > 0 && strings.TrimSpace(c.Flags().Arg(0)) == "" {
		return api.CreateRequest{}, cli.UsageError("the application after -- is empty. Is a variable unset?")
	}
	return s.request(c, c.Flags().Args())
}

// PropertyChanges returns the properties that the flags set, and nil for those whose flags are empty.
func (s *DriverFlags) PropertyChanges(c *cobra.Command) (map[string]*string, error) {
	properties, emptied, err := s.properties(c)
	if err != nil {
		return nil, err
	}
	if s.command != "" {
		properties[sparkconf.DriverCommand.Name] = s.command
	} else if s.flags.Changed("command") {
		emptied = append(emptied, sparkconf.DriverCommand.Name)
	}
	if s.flags.Changed("supervise") {
		properties[sparkconf.Supervise.Name] = strconv.FormatBool(s.supervise)
	}
	s.spark.print(c, properties)
	out := map[string]*string{}
	for key, value := range properties {
		out[key] = &value
	}
	for _, key := range emptied {
		out[key] = nil
	}
	return out, nil
}

// properties returns the properties that the flags other than --command set, and the keys whose flags have an empty value.
// As in spark-submit, a dedicated flag overrides --conf, which overrides the properties files.
func (s *DriverFlags) properties(c *cobra.Command) (out map[string]string, emptied []string, err error) {
	if err := s.spark.check(s.flags); err != nil {
		return nil, nil, err
	}
	if out, err = s.spark.read(c); err != nil {
		return nil, nil, err
	}
	if s.command != "" {
		delete(out, sparkconf.DriverCommand.Name)
	}
	given, err := s.pairs()
	if err != nil {
		return nil, nil, err
	}
	maps.Copy(out, given)
	sparkconf.NormalizeSubmission(out)
	set := func(flag, key, value string) {
		if value != "" {
			out[key] = value
		} else if s.flags.Changed(flag) {
			emptied = append(emptied, key)
		}
	}
	for i, list := range fileLists {
		files := s.files[i]
		if _, verbatim := given[list.property]; !verbatim && len(files) == 0 {
			files = sparkconf.View(out).List(list.property)
		}
		for j := range files {
			if files[j], err = s.locate(list.resource, files[j]); err != nil {
				return nil, nil, err
			}
		}
		set(list.flag, list.property, strings.Join(files, ","))
	}
	for _, text := range textFlags {
		set(text.flag, text.property, sparkconf.Normalize(text.property, s.flags.Lookup(text.flag).Value.String()))
	}
	if s.flags.Changed("cores") {
		out[sparkconf.DriverCores.Name] = strconv.FormatFloat(s.cores, 'f', -1, 64)
	}
	if s.supervise {
		out[sparkconf.Supervise.Name] = "true"
	}
	return out, emptied, checkExecutors(s.flags, sparkconf.View(out))
}

// pairs returns the properties of --conf and --env.
func (s *DriverFlags) pairs() (map[string]string, error) {
	out := map[string]string{}
	for _, option := range []struct {
		flag, form, prefix string
		pairs              []string
	}{{"--conf", "KEY=VALUE", "", s.conf}, {"--env", "NAME=VALUE", sparkconf.DriverEnv.Name, s.env}} {
		for _, text := range option.pairs {
			key, value, err := pair(option.flag, text, option.form)
			if err != nil {
				return nil, err
			}
			out[option.prefix+key] = value
		}
	}
	return out, nil
}

// pair splits an option's KEY=VALUE. The value may be empty, but not the key.
func pair(option, text, form string) (key, value string, err error) {
	key, value, found := strings.Cut(text, "=")
	if !found || key == "" {
		return "", "", cli.UsageError("%s %s: must be %s", option, text, form)
	}
	return key, value, nil
}

// LocateApplication returns where agents find the jar or .py file of an application.
func (s *DriverFlags) LocateApplication(text string) (string, error) { return s.locate(resource, text) }

// locate returns where agents find a file. With --upload, the text is left for the upload to replace.
func (s *DriverFlags) locate(onAgents func(string) (string, error), text string) (string, error) {
	if s.Upload {
		return text, nil
	}
	return onAgents(text)
}

// fileLists are spark-submit's options for a driver's additional files and dependencies.
var fileLists = []struct {
	flag, property, usage string
	resource              func(string) (string, error)
}{
	{"jars", sparkconf.Jars.Name, "jars for the class path, separated by commas", resource},
	{"files", sparkconf.Files.Name, "files for the working directory", namedResource},
	{"archives", sparkconf.Archives.Name, "archives to unpack into the working directory", namedResource},
	{"py-files", sparkconf.PyFiles.Name, "Python modules and packages: .py, .zip or .egg files", resource},
	{"packages", sparkconf.JarsPackages.Name, "Maven coordinates of additional jars", func(text string) (string, error) { return text, nil }},
}

// resource returns the URI for agents to fetch. Like spark-submit, it makes a relative path absolute.
func resource(text string) (string, error) {
	if filepath.IsAbs(text) || strings.Contains(text, ":") {
		return text, nil
	}
	if _, err := os.Stat(text); err != nil {
		return "", cli.UsageError("%s: no such file; use a URL or an absolute path on the agents, or --command for a shell command", text)
	}
	return filepath.Abs(text)
}

// namedResource is like resource, but allows a #NAME suffix: the file's name in the driver's directory.
func namedResource(text string) (string, error) {
	file, name, named := strings.Cut(text, "#")
	file, err := resource(file)
	if err != nil || !named {
		return file, err
	}
	return file + "#" + name, nil
}

// nameOfResource returns a file's name without the URL's query, which may contain a signature.
func nameOfResource(resource string) string {
	if end := strings.IndexAny(resource, "?#"); end >= 0 {
		resource = resource[:end]
	}
	return path.Base(resource)
}
