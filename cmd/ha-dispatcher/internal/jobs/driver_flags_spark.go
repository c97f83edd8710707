package jobs

import (
	"maps"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// sparkOptions holds the options of spark-submit that don't stand for a single property. It is a part of DriverFlags.
type sparkOptions struct {
	deployMode, propertiesFile string
	extraFiles                 []string
	loadDefaults, verbose      bool
}

// unsupportedOptions lists the options of spark-submit that don't apply here, each with advice on what to use instead. They
// are declared as hidden flags, so that the user gets that advice rather than an error about an unknown flag.
var unsupportedOptions = []struct{ flag, instead string }{
	{"master", "name the nodes with --server HOST:PORT"},
	{"remote", "it is for clients of Spark Connect; name the nodes with --server HOST:PORT"},
	{"proxy-user", "to act as another Hadoop user, pass --env HADOOP_PROXY_USER=NAME"},
	{"kill", "use 'ha-dispatcher kill'"},
	{"status", "use 'ha-dispatcher status'"},
	{"version", "use 'ha-dispatcher version'"},
}

func (o *sparkOptions) register(fl *pflag.FlagSet) {
	fl.StringVar(&o.deployMode, "deploy-mode", "", "must be cluster; for client mode, use 'ha-dispatcher spark'")
	fl.StringVar(&o.propertiesFile, "properties-file", "", "file of Spark properties; --conf and other flags override it")
	fl.StringArrayVar(&o.extraFiles, "extra-properties-file", nil, "another file of Spark properties, which overrides those before it")
	fl.BoolVar(&o.loadDefaults, "load-spark-defaults", false,
		"also read this machine's spark-defaults.conf, in $SPARK_CONF_DIR or $SPARK_HOME/conf")
	fl.BoolVarP(&o.verbose, "verbose", "v", false, "print the properties to standard error, with secrets redacted")
	for _, option := range unsupportedOptions {
		fl.String(option.flag, "", option.instead)
		fl.Lookup(option.flag).Hidden = true
	}
	fl.Lookup("version").NoOptDefVal = "true" // --version takes no value
}

// check returns a usage error for any of unsupportedOptions, and for a deploy mode other than cluster.
func (o *sparkOptions) check(fl *pflag.FlagSet) error {
	for _, option := range unsupportedOptions {
		if fl.Changed(option.flag) {
			return cli.UsageError("--%s is not supported here: %s", option.flag, option.instead)
		}
	}
	if o.deployMode != "" && o.deployMode != "cluster" {
		return cli.UsageError("--deploy-mode %s: this command always uses cluster mode; "+
			"to run the driver on this machine, use 'ha-dispatcher spark spark-submit …'",
			cli.Plain(o.deployMode))
	}
	return nil
}

// readFiles returns the properties in the properties files. As in spark-submit, each --extra-properties-file overrides
// the files before it, and --properties-file overrides spark-defaults.conf. The master and the deploy mode are dropped,
// because a submission always runs in the cluster that --server names.
func (o *sparkOptions) readFiles(c *cobra.Command) (map[string]string, error) {
	paths := append([]string{o.propertiesFile}, o.extraFiles...)
	if o.loadDefaults {
		paths = slices.Insert(paths, 0, cli.DefaultPropertiesFile())
	}
	all := map[string]string{}
	for _, path := range paths {
		properties, err := cli.ReadProperties(path, func(line int) {
			// The line is not shown, because it may be the rest of a secret.
			c.PrintErrf("warning: %s:%d is ignored, because it does not start with \"spark.\"\n", cli.Plain(path), line)
		})
		if err != nil {
			return nil, cli.UsageError("%w", err)
		}
		maps.Copy(all, properties)
	}
	for _, key := range []string{sparkconf.Master.Name, sparkconf.DeployMode.Name} {
		if value := all[key]; value != "" && value != "cluster" {
			c.PrintErrf("warning: %s in the properties file is ignored: the driver runs in the cluster that --server names\n", key)
		}
		delete(all, key)
	}
	return all, nil
}

// printIfVerbose prints properties to standard error, with secrets redacted, if --verbose is set.
func (o *sparkOptions) printIfVerbose(c *cobra.Command, properties map[string]string) {
	if !o.verbose {
		return
	}
	pattern, err := sparkconf.Redaction(sparkconf.View(properties))
	if err != nil {
		c.PrintErrln("warning: cannot print the properties:", err)
		return
	}
	for _, key := range slices.Sorted(maps.Keys(properties)) {
		c.PrintErrln(cli.Plain(key + "=" + redact.Value(pattern, key, properties[key])))
	}
}

// checkExecutors rejects the executor sizes and counts that spark-submit rejects. Without this check, the driver would
// wait in the queue only to fail when it starts.
func checkExecutors(fl *pflag.FlagSet, conf sparkconf.Conf) error {
	dynamic, _ := sparkconf.DynamicAllocation.Get(conf)
	for _, flag := range []string{"executor-cores", "total-executor-cores", "num-executors"} {
		text := fl.Lookup(flag).Value.String()
		// With dynamic allocation, an application may start without executors.
		if text == "" || (text == "0" && flag == "num-executors" && dynamic) {
			continue
		}
		if n, err := strconv.ParseInt(text, 10, 32); err != nil || n < 1 {
			return cli.UsageError("--%s %s: must be a whole number above 0", flag, cli.Plain(text))
		}
	}
	if text := fl.Lookup("executor-memory").Value.String(); text != "" {
		if size, err := sparkconf.ExecutorMemory.Get(conf); err != nil || size <= 0 {
			return cli.UsageError("--executor-memory %s: must be a size such as 512m or 4g", cli.Plain(text))
		}
	}
	return nil
}
