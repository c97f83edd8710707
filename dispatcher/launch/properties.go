package launch

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/bootstrap"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// properties returns the driver's properties, sorted by key: the dispatcher's defaults, overridden by the
// submission's properties, except those that only the client or the dispatcher uses. The values in hidden
// must not appear in a command line. Neither must the variables that the placeholders in expanded refer to.
func (b *builder) properties() (shown, hidden, expanded []KV) {
	for _, p := range b.layered() {
		if !b.isForwarded(p) {
			continue
		}
		isSecret := func(key string) bool { return redact.Value(b.conf.Redaction, key, p.Value) != p.Value }
		variable := placeholder.FindStringSubmatch(p.Value)
		switch {
		case !b.hideSecrets || !isSecret(p.Key) && (variable == nil || !isSecret(variable[1])):
			shown = append(shown, p)
		case variable != nil:
			expanded = append(expanded, p)
		default:
			hidden = append(hidden, p)
		}
	}
	return shown, hidden, expanded
}

// layered returns the submission's properties on top of the dispatcher's
// defaults.
func (b *builder) layered() []KV {
	if len(b.conf.DriverDefaults) == 0 {
		return b.d.Properties
	}
	return sortedKV(sparkconf.New(b.conf.DriverDefaults).With(AsMap(b.d.Properties)).Map())
}

// isForwarded reports whether a property is passed on to the driver. The driver needs neither the address that
// the client submitted to nor our extensions for the dispatcher, and file lists are passed as separate
// options.
func (b *builder) isForwarded(p KV) bool {
	key := p.Key
	switch key {
	case sparkconf.Jars.Name, sparkconf.Files.Name, sparkconf.Archives.Name:
		return p.Value == "" && b.conf.KeepAgentSettings // an empty list has no option, but overrides the agent's
	case sparkconf.PyFiles.Name:
		if bundled, _ := b.splitUploads(); len(bundled) > 0 && p.Value != "" {
			return false // there is no room for the list twice, and --py-files overrides it
		}
		// spark-submit, which always names its master, sends an empty list if the user has given none.
		return p.Value != "" || sparkconf.Master.Get(b.submitted) == "" || !b.conf.KeepAgentSettings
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
	return !known || !k.Extension() || k.Readers.Has(sparkconf.Application)
}

func confOptions(properties []KV) []string {
	words := make([]string, 0, 2*len(properties))
	for _, p := range properties {
		word := mesosutil.ShellWord(p.Key + "=" + p.Value)
		if placeholder.MatchString(p.Value) {
			word = mesosutil.ShellWord(p.Key+"=") + variableWord(p.Value)
		}
		words = append(words, "--conf", word)
	}
	return words
}

// Since Spark 4, the value {{NAME}} of a property or a variable stands for an environment
// variable. Spark's master replaces it from its own environment, which would show the secrets
// of a node to everybody who may submit. Here, the driver's shell does it.
var placeholder = regexp.MustCompile(`^\{\{([A-Za-z_][A-Za-z0-9_]*)\}\}$`)

var variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// variableWord returns the shell word for a text that may be a placeholder. As in Spark, the placeholder is left
// unchanged if its variable is not set.
func variableWord(text string) string {
	match := placeholder.FindStringSubmatch(text)
	if match == nil {
		return mesosutil.ShellWord(text)
	}
	return `"${` + match[1] + `-{{` + match[1] + `\}\}}"`
}

// exported reports whether the driver's shell sets a variable, because its value is a placeholder.
func exported(name, value string) bool {
	return placeholder.MatchString(value) && variableName.MatchString(name)
}

// exports returns the command that sets such variables.
func (b *builder) exports() (command string) {
	for _, e := range append(sortedKV(sparkconf.DriverEnv.Get(b.submitted)), b.d.Environment...) {
		if exported(e.Key, e.Value) {
			command += "export " + e.Key + "=" + variableWord(e.Value) + "; "
		}
	}
	return command
}

const (
	// secretsVariable passes secret properties to the command. The prefix
	// SPARK_ distinguishes it from a submitter's own variables.
	secretsVariable = "SPARK_DISPATCHER_PROPERTIES"
	secretsFile     = bootstrap.SecretsFile
)

// writeSecrets returns the command that writes the secret properties to a file
// that only the driver's user can read. With --properties-file, spark-submit
// ignores its spark-defaults.conf, so the content of that comes first; if both
// set a key, the later line wins. The command first prints the start of the file.
// expanded are properties whose value is a variable of the driver's environment.
// A failure stops the launch.
func writeSecrets(f sparkForm, first string, expanded []KV) string {
	// The empty line ends a last property that ends with a backslash.
	lines := `printf '\n\n%s\n' "$` + secretsVariable + `"; `
	for _, p := range expanded {
		var key strings.Builder
		writeProperty(&key, p.Key, true)
		lines += "printf %s= " + mesosutil.ShellWord(key.String()) + "; printf '%s\\n' " + variableWord(p.Value) + " | " + escapeProperty + "; "
	}
	return `(umask 077; { ` + first + `; ` + lines + `} > ` + f.file(secretsFile) + `) && `
}

// escapeProperty escapes a value, of one or more lines, as writeProperty does.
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

func writeProperty(b *strings.Builder, text string, key bool) {
	for i, r := range text {
		switch {
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\r':
			b.WriteString(`\r`)
		case r == '\t':
			b.WriteString(`\t`)
		case r == '\f':
			b.WriteString(`\f`)
		case r == '\\', r == ' ' && (key || i == 0), key && (r == '=' || r == ':' || r == '#' || r == '!'):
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

// keepAgentConf returns the command that adds the agent's settings to --properties-file and --jars, or "" if the
// launch replaces none of them.
func (b *builder) keepAgentConf(f sparkForm, hasSecrets bool) string {
	s := bootstrap.Settings{Sandbox: f.sandbox, SparkSubmit: f.executable}
	if hasSecrets && b.conf.KeepAgentSettings {
		s.Secrets = f.file(secretsFile)
	}
	if b.addsToAgentJars(f) {
		s.Plugin = b.pluginJar(f)[0]
	}
	if s.Secrets == "" && s.Plugin == "" {
		return ""
	}
	return s.Command() + " && "
}

// beforeSecrets returns the command that prints the start of the file with the secrets. Without keepAgentConf, that
// is the spark-defaults.conf in the usual place.
func (b *builder) beforeSecrets(f sparkForm) string {
	switch {
	case b.conf.KeepAgentSettings:
		return "echo " + mesosutil.ShellWord(bootstrap.SecretsHeading)
	case strings.ContainsAny(f.home, `"'~`): // the expansion below cannot contain these
		return "cat " + f.home + "/conf/spark-defaults.conf 2>/dev/null"
	}
	return `cat "${SPARK_CONF_DIR:-` + f.home + `/conf}/spark-defaults.conf" 2>/dev/null`
}

// addsToAgentJars reports whether the plug-in is the only reason for --jars. As in spark-submit, a submission's
// own list replaces the agent's, even if it is empty.
func (b *builder) addsToAgentJars(f sparkForm) bool {
	if !b.conf.KeepAgentSettings || b.pluginJar(f) == nil {
		return false
	}
	fetched, others := b.listed(sparkconf.Jars.Name)
	return len(fetched)+len(others) == 0 && !slices.Contains(b.layered(), KV{Key: sparkconf.Jars.Name})
}

// addedJars returns the part of --jars that does not come from the submission.
func (b *builder) addedJars(f sparkForm) []string {
	jars := b.pluginJar(f)
	if b.addsToAgentJars(f) {
		jars[0] += bootstrap.AgentJars
	}
	return jars
}

// frameworkID returns the property with the driver's framework id, as a shell word.
func (b *builder) frameworkID() string {
	return mesosutil.ShellWord(mesosutil.FrameworkIDKey + "=" + b.p.FrameworkID)
}

// exportFrameworkID returns the command that passes the id to any spark-submit that the task starts. A variable
// in the task itself would replace the value of the agent or the image.
func (b *builder) exportFrameworkID() string {
	if !b.conf.KeepAgentSettings {
		return ""
	}
	return `export SPARK_SUBMIT_OPTS="$SPARK_SUBMIT_OPTS -D"` + b.frameworkID() + "; "
}
