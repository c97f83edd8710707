package launch

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file determines how a driver's properties reach spark-submit. Most become --conf options. Secret ones would be
// visible in ps, so they travel in an environment variable, and the command writes them to a properties file. That file
// and --jars would each replace settings of the agent's own spark-defaults.conf, so the command adds those back.

// properties returns the properties that are passed on to the driver, sorted by key, in three groups. Those in shown
// may appear in the command line. Those in hidden have secret values. Those in expanded have a placeholder as their
// value, and either their key or the placeholder's variable looks secret, so the shell must expand it outside the
// command line.
func (b *builder) properties() (shown, hidden, expanded []KV) {
	all := b.layeredProperties()
	shown = make([]KV, 0, len(all))
	for _, p := range all {
		if !b.isForwarded(p) {
			continue
		}
		isSecret := func(key string) bool { return redact.Value(b.conf.Redaction, key, p.Value) != p.Value }
		variable := placeholderName(p.Value)
		looksSecret := func() bool { return isSecret(p.Key) || (variable != "" && isSecret(variable)) }
		switch {
		case !b.hideSecrets || !looksSecret():
			shown = append(shown, p)
		case variable != "":
			expanded = append(expanded, p)
		default:
			hidden = append(hidden, p)
		}
	}
	return shown, hidden, expanded
}

// layeredProperties returns the submission's properties on top of the dispatcher's driver defaults, sorted by key. The
// result must not be modified.
func (b *builder) layeredProperties() []KV {
	if len(b.conf.DriverDefaults) == 0 {
		return b.desc.Properties
	}
	return sortedKV(sparkconf.New(b.conf.DriverDefaults).With(AsMap(b.desc.Properties)).Map())
}

// isForwarded reports whether a property is passed on to the driver. The driver needs neither the address that
// the client submitted to nor our extensions for the dispatcher, and file lists are passed as separate
// options.
func (b *builder) isForwarded(p KV) bool {
	key := p.Key
	switch key {
	case sparkconf.Jars.Name, sparkconf.Files.Name, sparkconf.Archives.Name:
		return p.Value == "" && !b.shortened // an empty list has no option, but overrides the agent's
	case sparkconf.PyFiles.Name:
		if bundled, _ := b.splitUploads(); len(bundled) > 0 && p.Value != "" {
			return false // the command has no space for the list twice, and --py-files overrides it
		}
		// spark-submit, which always names its master, sends an empty list if the user has given none.
		return p.Value != "" || sparkconf.Master.Get(b.submitted) == "" || b.shortened
	case sparkconf.DeployMode.Name, sparkconf.Master.Name:
		return false
	case sparkconf.DriverCores.Name: // Spark accepts only whole numbers
		_, whole := sparkconf.ParseInt(p.Value)
		return whole
	}
	if !strings.HasPrefix(key, sparkconf.MesosPrefix) {
		return true
	}
	k, known := sparkconf.FindKey(key)
	// Of this project's own keys, pass on only those that the application reads.
	return !known || !k.Extension() || k.Readers.Has(sparkconf.Application)
}

// confOptions returns a --conf option for each property, as shell words.
func confOptions(properties []KV) []string {
	words := make([]string, 0, 2*len(properties))
	for _, p := range properties {
		word := mesosutil.ShellWord(p.Key + "=" + p.Value)
		if placeholderName(p.Value) != "" {
			word = mesosutil.ShellWord(p.Key+"=") + variableWord(p.Value)
		}
		words = append(words, "--conf", word)
	}
	return words
}

// placeholderName returns NAME for a value of the form {{NAME}}, and otherwise "". Since Spark 4, such a value of a property or a
// variable stands for an environment variable. Spark's master replaces it from its own environment, which would show the secrets of
// a node to everybody who may submit. Here, the driver's shell replaces it.
func placeholderName(value string) string {
	name, opens := strings.CutPrefix(value, "{{")
	name, closes := strings.CutSuffix(name, "}}")
	if !opens || !closes || !variableName.MatchString(name) {
		return ""
	}
	return name
}

// variableName matches the names that a shell can assign to.
var variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// variableWord returns the shell word for a text that may be a placeholder. As in Spark, the placeholder is left
// unchanged if its variable is not set.
func variableWord(text string) string {
	name := placeholderName(text)
	if name == "" {
		return mesosutil.ShellWord(text)
	}
	return `"${` + name + `-{{` + name + `\}\}}"`
}

// isExported reports whether an environment variable is set by the driver's shell instead of by Mesos, because its
// value is a placeholder that only the shell can expand.
func isExported(name, value string) bool {
	return placeholderName(value) != "" && variableName.MatchString(name)
}

// exports returns the command that sets the variables for which isExported is true.
func (b *builder) exports() (command string) {
	for _, e := range append(sortedKV(sparkconf.DriverEnv.Get(b.submitted)), b.desc.Environment...) {
		if isExported(e.Key, e.Value) {
			command += "export " + e.Key + "=" + variableWord(e.Value) + "; "
		}
	}
	return command
}

// secretsVariable passes secret properties to the command. The prefix
// SPARK_ distinguishes it from a submitter's own variables.
const secretsVariable = "SPARK_DISPATCHER_PROPERTIES"

// writeSecrets returns the command that writes the secret properties to a file that only the driver's user can read. A
// failure stops the launch.
//
// With --properties-file, spark-submit ignores its spark-defaults.conf, so the file starts with the output of the
// command head; see secretsFileHead. If a key is set twice, the later line wins. Then come the properties in
// secretsVariable, and last those in expanded, whose values are variables of the driver's environment.
func writeSecrets(f sparkForm, head string, expanded []KV) string {
	// The empty line ends a last property that ends with a backslash.
	lines := `printf '\n\n%s\n' "$` + secretsVariable + `"; `
	for _, p := range expanded {
		var key strings.Builder
		writeProperty(&key, p.Key, true)
		lines += "printf %s= " + mesosutil.ShellWord(key.String()) + "; printf '%s\\n' " + variableWord(p.Value) + " | " + escapeProperty + "; "
	}
	return `(umask 077; { ` + head + `; ` + lines + `} > ` + f.file(SecretsFile) + `) && `
}

// escapeProperty is the shell filter that escapes a value of one or more lines for a properties file, as writeProperty
// does.
const escapeProperty = `sed 's/\\/\\\\/g; s/^[[:blank:]]/\\&/; $!s/$/\\n\\/'`

// secretsText formats properties in java.util.Properties syntax, in ASCII; ""
// for none.
func secretsText(properties []KV) string {
	var b strings.Builder
	for _, p := range properties {
		writeProperty(&b, p.Key, true)
		b.WriteByte('=')
		writeProperty(&b, p.Value, false)
		b.WriteByte('\n')
	}
	return b.String()
}

// writeProperty writes a key or a value to b with the escapes of java.util.Properties. A key also needs them for
// spaces, separators and comment characters.
func writeProperty(b *strings.Builder, text string, isKey bool) {
	for i, r := range text {
		significantSpace := r == ' ' && (isKey || i == 0)
		separatorOrComment := r == '=' || r == ':' || r == '#' || r == '!'
		switch {
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\r':
			b.WriteString(`\r`)
		case r == '\t':
			b.WriteString(`\t`)
		case r == '\f':
			b.WriteString(`\f`)
		case r == '\\', significantSpace, isKey && separatorOrComment:
			b.WriteByte('\\')
			b.WriteRune(r)
		case r < ' ' || r > '~':
			for _, unit := range utf16.Encode([]rune{r}) {
				fmt.Fprintf(b, `\u%04x`, unit)
			}
		default:
			b.WriteRune(r)
		}
	}
}

// keepAgentConf returns the command that adds the agent's settings to --properties-file and --jars, or "" if the launch
// replaces none of them. It must be the last command before spark-submit; see settingsCommand.
func (b *builder) keepAgentConf(f sparkForm, hasSecrets bool) string {
	s := settingsCommand{Sandbox: f.sandbox, SparkSubmit: f.executable}
	if hasSecrets && !b.shortened {
		s.Secrets = f.file(SecretsFile)
	}
	if b.addsToAgentJars(f) {
		s.Plugin = b.pluginJar(f)
	}
	if s.Secrets == "" && s.Plugin == "" {
		return ""
	}
	return s.Command() + " && "
}

// secretsFileHead returns the command that prints the start of the file with the secrets. That is only a
// heading, above which keepAgentConf's command inserts the agent's settings. In a shortened command, it is the
// spark-defaults.conf in the usual place.
func (b *builder) secretsFileHead(f sparkForm) string {
	switch {
	case !b.shortened:
		return "echo " + mesosutil.ShellWord(SecretsHeading)
	case strings.ContainsAny(f.home, `"'~`): // the expansion below cannot contain these
		return "cat " + f.home + "/conf/spark-defaults.conf 2>/dev/null"
	}
	return `cat "${SPARK_CONF_DIR:-` + f.home + `/conf}/spark-defaults.conf" 2>/dev/null`
}

// addsToAgentJars reports whether the agent's spark.jars must be added to --jars, because the plug-in is the only
// reason for that option. As in spark-submit, a submission's own list replaces the agent's, even if it is empty.
func (b *builder) addsToAgentJars(f sparkForm) bool {
	if b.shortened || b.pluginJar(f) == "" {
		return false
	}
	fetched, others := b.splitList(sparkconf.Jars.Name)
	return len(fetched)+len(others) == 0 && !slices.Contains(b.layeredProperties(), KV{Key: sparkconf.Jars.Name})
}

// addedJars returns the part of --jars that does not come from the submission.
func (b *builder) addedJars(f sparkForm) []string {
	jar := b.pluginJar(f)
	if jar == "" {
		return nil
	}
	if b.addsToAgentJars(f) {
		jar += AgentJars
	}
	return []string{jar}
}

// frameworkIDProperty returns the property with the driver's framework id, as a shell word.
func (b *builder) frameworkIDProperty() string {
	return mesosutil.ShellWord(mesosutil.FrameworkIDKey + "=" + b.placement.FrameworkID)
}

// exportFrameworkID returns the command that passes the driver's framework id to any spark-submit that the task starts,
// by appending to SPARK_SUBMIT_OPTS. Setting that variable in the task itself would replace the value of the agent or
// the image.
func (b *builder) exportFrameworkID() string {
	if b.shortened {
		return ""
	}
	return `export SPARK_SUBMIT_OPTS="$SPARK_SUBMIT_OPTS -D"` + b.frameworkIDProperty() + "; "
}
