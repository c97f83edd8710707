package launch

import (
	"regexp"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Submission is a request to run a driver, as received.
type Submission struct {
	AppResource        string            // URI of the jar, Python or R file; empty for a command, and for one of Spark's servers
	MainClass          string            // empty for Python and R
	Args               []string          // the application's arguments
	Properties         map[string]string // Spark properties
	Environment        map[string]string // SPARK_* and MESOS_* of the client
	ClientSparkVersion string
}

// KV is one property or environment variable.
type KV struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// Description is the stored form of an accepted submission, with the numbers
// for placement already computed. Treat it as immutable. Properties and
// Environment are sorted by key and may contain secrets.
type Description struct {
	Name               string   `json:"name"`
	AppResource        string   `json:"appResource,omitempty"`
	MainClass          string   `json:"mainClass,omitempty"`
	Args               []string `json:"args,omitempty"`
	Environment        []KV     `json:"environment,omitempty"`
	Properties         []KV     `json:"properties,omitempty"`
	ClientSparkVersion string   `json:"clientSparkVersion,omitempty"`

	// Command is the shell command of a driver that is not a Spark application;
	// otherwise empty.
	Command string `json:"command,omitempty"`

	Cores       float64  `json:"cores"`       // cpus, above 0
	MemoryMiB   int64    `json:"memoryMiB"`   // heap of the driver's JVM
	OverheadMiB int64    `json:"overheadMiB"` // memory of the container in addition to the heap
	GPUs        int64    `json:"gpus,omitempty"`
	Ports       []uint64 `json:"ports,omitempty"`
	Supervise   bool     `json:"supervise,omitempty"`
	Queue       string   `json:"queue"`
	Constraints string   `json:"constraints,omitempty"`

	// IgnoreFiles means that Command does not get spark.files and spark.archives, because it was
	// stored by a release that ignored them, and they may not exist.
	IgnoreFiles bool `json:"ignoreFiles,omitempty"`
}

// Conf returns the submitted properties.
func (d *Description) Conf() sparkconf.Conf { return sparkconf.View(AsMap(d.Properties)) }

// ClassPath returns the entries of `spark.driver.extraClassPath`, for display.
func (d *Description) ClassPath() []string {
	return splitPath(d.Property(sparkconf.DriverClassPath.Name))
}

// LibraryPath returns the entries of `spark.driver.extraLibraryPath`.
func (d *Description) LibraryPath() []string {
	return splitPath(d.Property(sparkconf.DriverLibraryPath.Name))
}

// javaOptions returns what Spark records as the driver's Java options, for display: -Dkey=value for each property, then
// the words of spark.driver.defaultJavaOptions and spark.driver.extraJavaOptions. They may contain secrets, so it passes
// them through convert. It converts the words of each property separately, so that a word in one property cannot make a
// word in the next look like a secret.
func (d *Description) javaOptions(convert func(words []string) []string) []string {
	out := make([]string, 0, len(d.Properties))
	for _, p := range d.Properties {
		out = append(out, convert([]string{"-D" + p.Key + "=" + p.Value})...)
	}
	return append(out, d.extraJavaOptions(convert)...)
}

// extraJavaOptions returns the part of javaOptions that comes from the two properties with Java options.
func (d *Description) extraJavaOptions(convert func(words []string) []string) (out []string) {
	for _, key := range []string{sparkconf.DriverDefaultJavaOptions.Name, sparkconf.DriverJavaOptions.Name} {
		out = append(out, convert(splitWords(d.Property(key)))...)
	}
	return out
}

// Display has the texts of a Description with their secrets redacted, for showing them to users.
type Display struct {
	AppResource, Command                      string
	Args, ClassPath, JavaOptions, LibraryPath []string
	Properties, Environment                   []KV
}

// Display returns the description with its secrets redacted. pattern matches the names of secret properties and
// variables. A value that is secret in one place is redacted everywhere.
func (d *Description) Display(pattern *regexp.Regexp) Display {
	return d.display(pattern, d.repeatedSecrets(pattern))
}

// DisplayFor is Display for the job's owner and operators. For any other reader, it also hides the values of all
// environment variables, including those that properties set, because a name does not tell whether its value is secret.
func (d *Description) DisplayFor(pattern *regexp.Regexp, ownerOrOperator bool) Display {
	if ownerOrOperator {
		return d.Display(pattern)
	}
	shown := *d
	shown.Environment, shown.Properties = slices.Clone(d.Environment), slices.Clone(d.Properties)
	for i := range shown.Environment {
		shown.Environment[i].Value = redact.Mask
	}
	for i, p := range shown.Properties {
		if VariableProperty.MatchString(p.Key) {
			shown.Properties[i].Value = redact.Mask
		}
	}
	return shown.display(pattern, d.repeatedSecrets(pattern))
}

// VariableProperty matches the properties that set a variable, such as spark.executorEnv.NAME and spark.mesos.driverEnv.NAME.
var VariableProperty = regexp.MustCompile(`^spark\.(?:\w+\.)*\w+Env\.`)

// display does the work of Display with the secrets to hide wherever they appear.
func (d *Description) display(pattern *regexp.Regexp, secrets []string) Display {
	redactor := redact.New(pattern, secrets)
	// Keys are redacted too if they repeat a secret, but not for one that is an ordinary word: the password "driver"
	// must not mask a part of spark.driver.memory.
	keyRedactor := redact.New(nil, slices.DeleteFunc(secrets, ordinaryKeyPart.MatchString))
	text, words := redactor.Text, redactor.Words
	redactPairs := func(in []KV) []KV {
		out := make([]KV, 0, len(in))
		for _, p := range in {
			out = append(out, KV{keyRedactor.TextIfKnown(p.Key), redactor.Value(p.Key, p.Value)})
		}
		return out
	}
	return Display{
		AppResource: text(d.AppResource), Command: text(d.Command),
		Args: words(d.Args), ClassPath: words(d.ClassPath()), JavaOptions: d.javaOptions(words), LibraryPath: words(d.LibraryPath()),
		Properties: redactPairs(d.Properties), Environment: redactPairs(d.Environment),
	}
}

// ordinaryKeyPart matches what may be an ordinary part of a property's or a variable's name.
var ordinaryKeyPart = regexp.MustCompile(`^(?:[a-z._-]+|[A-Z_]+|[A-Z]+\d?(?:_[A-Z]+\d?)+)$`)

// repeatedSecrets returns the secrets that are long enough to be redacted wherever they appear.
func (d *Description) repeatedSecrets(pattern *regexp.Regexp) []string {
	return redact.KnownSecrets(d.Secrets(pattern))
}

// Secrets returns the values that Display hides, the longest first, so that they can also be
// redacted in what the driver prints.
func (d *Description) Secrets(pattern *regexp.Regexp) (secrets []string) {
	secretsIn := func(words []string) []string { return redact.Secrets(pattern, words) }
	found := slices.Concat(secretsIn(d.Args), d.extraJavaOptions(secretsIn), secretsIn([]string{d.AppResource}))
	for _, p := range d.Properties {
		found = append(found, redact.SecretsOfPair(pattern, "-D"+p.Key, p.Value)...)
	}
	for _, p := range d.Environment {
		found = append(found, redact.SecretsOfPair(pattern, p.Key, p.Value)...)
	}
	found = append(found, secretsIn(splitWords(d.Command))...)
	// Drop duplicates, and values that are too common or too short to be recognized elsewhere.
	skipped := map[string]bool{"true": true, "false": true}
	for _, secret := range found {
		if len(secret) > 2 && !skipped[secret] {
			skipped[secret] = true
			secrets = append(secrets, secret)
		}
	}
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	return secrets
}

// Property returns a submitted property, or "".
func (d *Description) Property(key string) string {
	for _, p := range d.Properties {
		if p.Key == key {
			return p.Value
		}
	}
	return ""
}

// ServicePort returns the port for the driver's clients: that of one of Spark's servers, or else the first reserved one, or 0.
func (d *Description) ServicePort() uint64 {
	isHTTPMode := func(text string) bool {
		return strings.HasSuffix(strings.ToLower(text), "hive.server2.transport.mode=http")
	}
	if slices.ContainsFunc(d.Args, isHTTPMode) ||
		slices.ContainsFunc(d.Properties, func(p KV) bool { return isHTTPMode(p.Key + "=" + p.Value) }) {
		return 0 // the Thrift server then has another port, with settings of its own
	}
	if server, found := sparkconf.Servers[d.MainClass]; found && d.otherPortSetting() == "" {
		return server.Port(d.Property(server.PortKey))
	}
	if len(d.Ports) > 0 {
		return d.Ports[0]
	}
	return 0
}

// GuessesPort reports whether ServicePort is only Spark's default, which a driver default may have replaced. Describe rules that out
// for a server without an application's file.
func (d *Description) GuessesPort() bool {
	server, found := sparkconf.Servers[d.MainClass]
	return found && !d.isSparksServer() && d.otherPortSetting() == "" && d.Property(server.PortKey) == ""
}

// otherPortSetting returns the first of a server's OtherPortSettings that the submission has, or "".
func (d *Description) otherPortSetting() string {
	for _, name := range sparkconf.Servers[d.MainClass].OtherPortSettings {
		isArgument := slices.ContainsFunc(d.Args, func(arg string) bool { return strings.Contains(arg, name+"=") })
		isVariable := slices.ContainsFunc(d.Environment, func(kv KV) bool { return kv.Key == name })
		if isArgument || isVariable || d.Property(name) != "" || d.Property(sparkconf.DriverEnv.Name+name) != "" {
			return name
		}
	}
	return ""
}

// DisplayName returns the driver's name, redacted as in Display. A name may well contain secrets, because it is often a
// copy of the command.
func (d *Description) DisplayName(pattern *regexp.Regexp) string {
	if len(d.Name) < redact.MinKnownSecretLen {
		return redact.Text(pattern, d.Name)
	}
	return redact.Text(pattern, d.Name, d.partsRepeatedIn(d.Name).repeatedSecrets(pattern)...)
}

// WithoutSecrets redacts those of the description's secrets that a text repeats, such as a label or a message about the driver.
func (d *Description) WithoutSecrets(pattern *regexp.Regexp, text string) string {
	if len(text) < redact.MinKnownSecretLen {
		return text
	}
	// A backslash may escape a part of a secret, which partsRepeatedIn would then miss.
	if !strings.Contains(text, `\`) {
		d = d.partsRepeatedIn(text)
	}
	return redact.New(nil, d.repeatedSecrets(pattern)).TextIfKnown(text)
}

// partsRepeatedIn returns a description with only those parts of d from which shown may repeat a secret. It is an
// optimization: every submission and launch redacts the name, and searching all parts for secrets would double their
// cost.
func (d *Description) partsRepeatedIn(shown string) *Description {
	ngrams := redact.NewNGramFilter(shown)
	defer ngrams.Release(shown)
	mayShareSecret := func(text string) bool { return redact.MayContainSecret(ngrams, text) }
	out := &Description{Command: d.Command}
	if slices.ContainsFunc(d.Args, mayShareSecret) {
		out.Args = d.Args // one argument can make the next a secret
	}
	if mayShareSecret(d.AppResource) {
		out.AppResource = d.AppResource
	}
	for _, p := range d.Properties {
		// Java options are unquoted before their secrets are extracted, so the filter cannot judge those with quotes.
		isJavaOptions := p.Key == sparkconf.DriverJavaOptions.Name || p.Key == sparkconf.DriverDefaultJavaOptions.Name
		if mayShareSecret(p.Key) || mayShareSecret(p.Value) || (isJavaOptions && strings.ContainsAny(p.Value, `'"`)) {
			out.Properties = append(out.Properties, p)
		}
	}
	for _, p := range d.Environment {
		if mayShareSecret(p.Key) || mayShareSecret(p.Value) {
			out.Environment = append(out.Environment, p)
		}
	}
	return out
}

// splitPath splits a search path at its colons, and drops empty entries.
func splitPath(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ':' })
}

// splitWords splits a command string like Spark: at whitespace, with single and
// double quotes, and with a backslash inside double quotes before " and \. An
// unclosed quote extends to the end.
func splitWords(text string) []string {
	var (
		words  []string
		word   strings.Builder
		inWord bool // a word has begun, possibly an empty quoted one
		quote  byte
	)
	for i := 0; i < len(text); i++ {
		c := text[i]
		switch {
		case quote != 0 && c == quote:
			quote = 0
		case quote == '"' && c == '\\' && i+1 < len(text) && (text[i+1] == '"' || text[i+1] == '\\'):
			i++
			word.WriteByte(text[i])
		case quote != 0:
			word.WriteByte(c)
		case c == '\'' || c == '"':
			quote, inWord = c, true
		case c == ' ' || c == '\t' || c == '\n':
			if inWord {
				words = append(words, word.String())
				word.Reset()
				inWord = false
			}
		default:
			word.WriteByte(c)
			inWord = true
		}
	}
	if inWord {
		words = append(words, word.String())
	}
	return words
}

// sortedKV returns the entries of m, sorted by key.
func sortedKV(m map[string]string) []KV {
	out := make([]KV, 0, len(m))
	for k, v := range m {
		out = append(out, KV{k, v})
	}
	slices.SortFunc(out, func(a, b KV) int { return strings.Compare(a.Key, b.Key) })
	return out
}

// AsMap returns the pairs as a map.
func AsMap(kvs []KV) map[string]string {
	m := make(map[string]string, len(kvs))
	for _, p := range kvs {
		m[p.Key] = p.Value
	}
	return m
}
