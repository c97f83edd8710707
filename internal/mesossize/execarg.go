package mesossize

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// The functions in this file predict the length of the arguments and variables that the package comment lists, without
// building them. The JSON in the string literals is the fixed part of what Mesos writes, and only its length is used.

const (
	// MaxArgument is the length of the longest argument or environment variable that Linux accepts, in bytes. It is
	// MAX_ARG_STRLEN without the terminating NUL.
	MaxArgument = 128<<10 - 1
	// AgentOverhead is the allowance for what an agent adds to such an argument, in bytes. The agent's own variables
	// and paths take about 2 KiB, plus any variables for TLS, from the image and from the operator.
	AgentOverhead = 4 << 10
)

// Kind identifies a part of a command.
type Kind int

// The kinds of parts.
const (
	CommandLine Kind = iota
	Variable         // a single environment variable
	Environment      // all variables, if none of them dominates
	URIs
)

// Part is a part of a task's command, and its contribution to an ExecArg.
type Part struct {
	Kind Kind
	Name string // set for a Variable
	Size int    // in bytes, counting every copy
}

// String names the part for an error message.
func (p Part) String() string {
	switch p.Kind {
	case CommandLine:
		return "the command line"
	case Variable:
		return fmt.Sprintf("the variable %.100s", p.Name)
	case Environment:
		return "the environment"
	default:
		return "the list of files to fetch"
	}
}

// Remedy tells the user how to make the part smaller.
func (p Part) Remedy() string {
	if p.Kind == URIs {
		return "Pack the files into an archive"
	}
	return "Put large values into a file, and list it in spark.mesos.uris"
}

// ExecArg is the measurement of one argument or environment variable that an agent passes to a new process.
type ExecArg struct {
	Size     int  // in bytes, without overhead
	Largest  Part // the part that contributes most to Size
	overhead int  // the allowance for what the agent adds, in bytes
}

// Fits reports whether the argument is within MaxArgument, including the allowance for what the agent adds.
func (a ExecArg) Fits() bool { return a.Size+a.overhead <= MaxArgument }

// MayFit reports whether the argument is within MaxArgument if the agent adds nothing. If it is not, no agent can start
// the process.
func (a ExecArg) MayFit() bool { return a.Size <= MaxArgument }

// Problem describes an argument that does not fit, for an error message.
func (a ExecArg) Problem() string {
	return fmt.Sprintf("Mesos would pass %d bytes in one argument, but at most %d are allowed; %s takes %d of them",
		a.Size, MaxArgument-a.overhead, a.Largest, a.Largest.Size)
}

// LargestExecArg returns the largest of the arguments and variables with which an agent starts task, or the task's
// executor if it has one. The comparison includes the agent's overhead. For secret references, only their names are
// counted.
func LargestExecArg(task *mesos.TaskInfo) ExecArg {
	command, container := task.Command, task.Container
	measures := []func(*mesos.CommandInfo) ExecArg{commandExecutorArg, commandExecutorLaunchInfo}
	if task.Executor != nil {
		command, container = task.Executor.Command, task.Executor.Container
		measures = []func(*mesos.CommandInfo) ExecArg{customExecutorLaunchInfo}
	}
	if command == nil {
		return ExecArg{}
	}
	if container != nil && container.GetType() == mesos.ContainerInfo_DOCKER {
		measures = []func(*mesos.CommandInfo) ExecArg{dockerArg}
	}
	largest := fetcherInfo(command)
	for _, measure := range measures {
		if arg := measure(command); arg.Size+arg.overhead > largest.Size+largest.overhead {
			largest = arg
		}
	}
	return largest
}

// commandExecutorArg measures --launch_info, the argument with which Mesos' command executor starts the task. It has
// two copies of the environment: the task's own, and one in which the secrets are resolved.
func commandExecutorArg(c *mesos.CommandInfo) ExecArg {
	lastIndex := make(map[string]int) // each name's last index; in the second copy, a repeated name occurs once
	for i, v := range c.GetEnvironment().GetVariables() {
		lastIndex[v.Name] = i
	}
	uris := Part{Kind: URIs}
	for i := range c.URIs {
		uris.Size += uriSize(&c.URIs[i])
	}
	return measureJSON(`--launch_info={"command":{"environment":{"variables":[]},"shell":true,"value":""},"environment":{"variables":[]}}`,
		c, func(i int, v *mesos.Environment_Variable) int {
			n := resolvedSize(v)
			if v.Secret != nil {
				n = unresolvedSize(v)
			}
			if lastIndex[v.Name] == i {
				n += resolvedSize(v)
			}
			return n
		}, commandLine(c), uris)
}

// commandExecutorLaunchInfo measures MESOS_CONTAINERIZER_LAUNCH_INFO when the agent starts the command executor. It
// contains each secret three times, once as JSON within JSON.
func commandExecutorLaunchInfo(c *mesos.CommandInfo) ExecArg {
	return measureJSON(launchInfoVariable, c, func(_ int, v *mesos.Environment_Variable) int {
		if v.Secret == nil {
			return resolvedSize(v)
		}
		const quotes = 12 // the quotes in variableFrame, each of which gains a backslash in the nested JSON
		return 2*resolvedSize(v) + len(variableFrame) + quotes + escapedLen(v.Name, 2) + escapedLen(plainValue(v), 2)
	})
}

// customExecutorLaunchInfo measures MESOS_CONTAINERIZER_LAUNCH_INFO when the agent starts any other executor. It
// contains each secret twice.
func customExecutorLaunchInfo(c *mesos.CommandInfo) ExecArg {
	return measureJSON(launchInfoVariable, c, func(_ int, v *mesos.Environment_Variable) int {
		if v.Secret == nil {
			return resolvedSize(v)
		}
		return 2 * resolvedSize(v)
	}, commandLine(c))
}

// fetcherInfo measures MESOS_FETCHER_INFO, the variable with which the agent starts the fetcher.
func fetcherInfo(c *mesos.CommandInfo) ExecArg {
	uris := Part{Kind: URIs}
	for i := range c.URIs {
		u := &c.URIs[i]
		uris.Size += len(`{"action":"BYPASS_CACHE","uri":}`) + uriSize(u)
		if u.GetCache() {
			const longestName = 21 // the agent shortens names in its cache
			uris.Size += len(`"cache_filename":"c1000-",`) + len("RETRIEVE_FROM_CACHE") - len("BYPASS_CACHE") + longestName
		}
	}
	return ExecArg{Size: len(`MESOS_FETCHER_INFO={"items":[]}`) + uris.Size, Largest: uris, overhead: AgentOverhead}
}

// dockerArg measures the longest argument of `docker run`, to which the agent adds nothing.
func dockerArg(c *mesos.CommandInfo) ExecArg {
	longest := Part{Kind: CommandLine, Size: len(c.GetValue())}
	for _, a := range c.Arguments {
		longest.Size = max(longest.Size, len(a))
	}
	for _, v := range c.GetEnvironment().GetVariables() {
		if n := len(v.Name) + len("=") + len(plainValue(&v)); n > longest.Size {
			longest = Part{Variable, v.Name, n}
		}
	}
	return ExecArg{Size: longest.Size, Largest: longest}
}

// measureJSON measures a JSON argument that consists of the fixed text frame, the environment variables of c, and
// parts. size returns the contribution of the variable at an index.
func measureJSON(frame string, c *mesos.CommandInfo, size func(int, *mesos.Environment_Variable) int, parts ...Part) ExecArg {
	environment, largestVar := Part{Kind: Environment}, Part{Kind: Variable}
	variables := c.GetEnvironment().GetVariables()
	for i := range variables {
		n := size(i, &variables[i])
		environment.Size += n
		if n > largestVar.Size {
			largestVar.Name, largestVar.Size = variables[i].Name, n
		}
	}
	arg := ExecArg{Size: len(frame) + environment.Size, Largest: environment, overhead: AgentOverhead}
	for _, p := range parts {
		arg.Size += p.Size
		if p.Size > arg.Largest.Size {
			arg.Largest = p
		}
	}
	// Blame a single variable if it takes more than a quarter of the environment.
	if arg.Largest.Kind == Environment && largestVar.Size > environment.Size/4 {
		arg.Largest = largestVar
	}
	return arg
}

// The fixed text of the launch info, and of each entry in a list of variables.
const (
	launchInfoVariable = `MESOS_CONTAINERIZER_LAUNCH_INFO={"command":{"shell":true,"value":""},"environment":{"variables":[]}}`
	variableFrame      = `{"name":"","type":"VALUE","value":""},`
)

// commandLine measures the command and the arguments of c in JSON.
func commandLine(c *mesos.CommandInfo) Part {
	p := Part{Kind: CommandLine, Size: escapedLen(c.GetValue(), 1)}
	for _, a := range c.Arguments {
		p.Size += len(`"",`) + escapedLen(a, 1)
	}
	return p
}

// uriSize returns the size of u in a JSON list. Mesos writes the fields that are set or have a default.
func uriSize(u *mesos.CommandInfo_URI) int {
	flagSize := func(name string, value bool) int { return len(name) + len(`"":,`) + len(strconv.FormatBool(value)) }
	n := len(`{"value":""},`) + escapedLen(u.Value, 1) + flagSize("extract", u.GetExtract())
	if u.Cache != nil {
		n += flagSize("cache", *u.Cache)
	}
	if u.Executable != nil {
		n += flagSize("executable", *u.Executable)
	}
	if u.OutputFile != nil {
		n += len(`"output_file":"",`) + escapedLen(*u.OutputFile, 1)
	}
	return n
}

// resolvedSize returns the size of v in a JSON list, with its secret, if any, as a plain value.
func resolvedSize(v *mesos.Environment_Variable) int {
	return len(variableFrame) + escapedLen(v.Name, 1) + escapedLen(plainValue(v), 1)
}

// unresolvedSize returns the size of the secret variable v in a JSON list, in the form that it has in the task.
func unresolvedSize(v *mesos.Environment_Variable) int {
	n := len(`{"name":"","secret":{"type":"VALUE","value":{"data":""}},"type":"SECRET"},`) + escapedLen(v.Name, 1)
	return n + base64.StdEncoding.EncodedLen(len(v.Secret.GetValue().GetData())) + escapedLen(v.Secret.GetReference().GetName(), 1)
}

// plainValue returns the value of v, or the data of its secret. It returns "" for a secret reference.
func plainValue(v *mesos.Environment_Variable) string {
	if v.Secret != nil {
		return string(v.Secret.GetValue().GetData())
	}
	return v.GetValue()
}

// escapedLen returns the length of s in a JSON string that is nested depth times. Mesos writes JSON with RapidJSON,
// which escapes neither slashes nor characters outside ASCII. Each further level of nesting doubles the backslashes.
func escapedLen(s string, depth int) int {
	n := len(s) + (strings.Count(s, `"`)+strings.Count(s, `\`))*(1<<depth-1)
	for i := 0; i < len(s); i++ {
		if i+8 <= len(s) && !hasControl(binary.LittleEndian.Uint64([]byte(s[i:i+8]))) {
			i += 7
			continue
		}
		switch c := s[i]; {
		case c >= ' ': // counted above
		case c == '\b', c == '\f', c == '\n', c == '\r', c == '\t':
			n += 1 << (depth - 1)
		default: // \u00XX
			n += 1<<(depth-1) + len("0000")
		}
	}
	return n
}

// hasControl reports whether any of eight bytes is less than a space. Only then does subtracting spaces set a high bit that was clear.
func hasControl(bytes uint64) bool {
	const spaces, highBits = 0x2020202020202020, 0x8080808080808080
	return (bytes-spaces)&^bytes&highBits != 0
}
