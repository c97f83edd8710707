package mesossize

import (
	"encoding/base64"
	"fmt"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

const (
	// MaxArgument is the length of the longest argument or variable that Linux accepts, in bytes.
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

// Part is something that contributes to a Text.
type Part struct {
	Kind Kind
	Name string // set for a Variable
	Size int    // in bytes, counting every copy
}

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

// Remedy says how to make the part smaller.
func (p Part) Remedy() string {
	if p.Kind == URIs {
		return "Pack the files into an archive"
	}
	return "Put large values into a file, and list it in spark.mesos.uris"
}

// ExecArg is an argument or environment variable that an agent passes to a process, excluding what the agent adds.
type ExecArg struct {
	Size    int // in bytes
	Largest Part
	share   int // bytes that the agent adds
}

// Fits reports whether there is room for the agent's share.
func (t ExecArg) Fits() bool { return t.Size+t.share <= MaxArgument }

// MayFit reports whether an agent that adds next to nothing could start the process.
func (t ExecArg) MayFit() bool { return t.Size <= MaxArgument }

// Problem describes a text that does not fit.
func (t ExecArg) Problem() string {
	return fmt.Sprintf("Mesos would pass %d bytes in one argument, but at most %d are allowed; %s takes %d of them",
		t.Size, MaxArgument-t.share, t.Largest, t.Largest.Size)
}

// LargestExecArg returns the text that is closest to the limit, among those that an agent uses to start a task, or its
// executor if it has one. For secret references, only their names are counted.
func LargestExecArg(task *mesos.TaskInfo) ExecArg {
	command, container, passed := task.Command, task.Container, []func(*mesos.CommandInfo) ExecArg{commandExecutor, aroundCommandExecutor}
	if task.Executor != nil {
		command, container, passed = task.Executor.Command, task.Executor.Container, []func(*mesos.CommandInfo) ExecArg{customExecutor}
	}
	if command == nil {
		return ExecArg{}
	}
	if container != nil && container.GetType() == mesos.ContainerInfo_DOCKER {
		passed = []func(*mesos.CommandInfo) ExecArg{docker}
	}
	worst := fetcher(command)
	for _, measure := range passed {
		if t := measure(command); t.Size+t.share > worst.Size+worst.share {
			worst = t
		}
	}
	return worst
}

// commandExecutor measures the argument with which Mesos' command executor starts the task.
func commandExecutor(c *mesos.CommandInfo) ExecArg {
	last := make(map[string]int) // in the second copy, a repeated name occurs once
	for i, v := range c.GetEnvironment().GetVariables() {
		last[v.Name] = i
	}
	uris := Part{Kind: URIs}
	for i := range c.URIs {
		uris.Size += uri(&c.URIs[i])
	}
	return text(`--launch_info={"command":{"environment":{"variables":[]},"shell":true,"value":""},"environment":{"variables":[]}}`,
		c, func(i int, v *mesos.Environment_Variable) int {
			n := resolved(v)
			if v.Secret != nil {
				n = unresolved(v)
			}
			if last[v.Name] == i {
				n += resolved(v)
			}
			return n
		}, commandLine(c), uris)
}

// aroundCommandExecutor measures the variable with which the agent starts the command executor. It contains each
// secret three times, once as JSON within JSON.
func aroundCommandExecutor(c *mesos.CommandInfo) ExecArg {
	return text(launchInfoVariable, c, func(_ int, v *mesos.Environment_Variable) int {
		if v.Secret == nil {
			return resolved(v)
		}
		const quotes = 12 // in variableFrame
		return 2*resolved(v) + len(variableFrame) + quotes + escaped(v.Name, 2) + escaped(value(v), 2)
	})
}

// customExecutor measures the variable with which the agent starts any other executor.
func customExecutor(c *mesos.CommandInfo) ExecArg {
	return text(launchInfoVariable, c, func(_ int, v *mesos.Environment_Variable) int {
		if v.Secret == nil {
			return resolved(v)
		}
		return 2 * resolved(v)
	}, commandLine(c))
}

// fetcher measures the variable with which the agent starts the fetcher.
func fetcher(c *mesos.CommandInfo) ExecArg {
	uris := Part{Kind: URIs}
	for i := range c.URIs {
		u := &c.URIs[i]
		uris.Size += len(`{"action":"BYPASS_CACHE","uri":}`) + uri(u)
		if u.GetCache() {
			const longestName = 21 // the agent shortens names in its cache
			uris.Size += len(`"cache_filename":"c1000-",`) + len("RETRIEVE_FROM_CACHE") - len("BYPASS_CACHE") + longestName
		}
	}
	return ExecArg{Size: len(`MESOS_FETCHER_INFO={"items":[]}`) + uris.Size, Largest: uris, share: AgentOverhead}
}

// docker measures the longest argument of `docker run`, to which the agent adds nothing.
func docker(c *mesos.CommandInfo) ExecArg {
	longest := Part{Kind: CommandLine, Size: len(c.GetValue())}
	for _, a := range c.Arguments {
		longest.Size = max(longest.Size, len(a))
	}
	for _, v := range c.GetEnvironment().GetVariables() {
		if n := len(v.Name) + len("=") + len(value(&v)); n > longest.Size {
			longest = Part{Variable, v.Name, n}
		}
	}
	return ExecArg{Size: longest.Size, Largest: longest}
}

// text adds up a frame, the variables of c as measured by size, and other parts.
func text(frame string, c *mesos.CommandInfo, size func(int, *mesos.Environment_Variable) int, parts ...Part) ExecArg {
	all, one := Part{Kind: Environment}, Part{Kind: Variable}
	variables := c.GetEnvironment().GetVariables()
	for i := range variables {
		n := size(i, &variables[i])
		if all.Size += n; n > one.Size {
			one.Name, one.Size = variables[i].Name, n
		}
	}
	t := ExecArg{Size: len(frame) + all.Size, Largest: all, share: AgentOverhead}
	for _, p := range parts {
		if t.Size += p.Size; p.Size > t.Largest.Size {
			t.Largest = p
		}
	}
	if t.Largest.Kind == Environment && one.Size > all.Size/4 {
		t.Largest = one
	}
	return t
}

const (
	launchInfoVariable = `MESOS_CONTAINERIZER_LAUNCH_INFO={"command":{"shell":true,"value":""},"environment":{"variables":[]}}`
	variableFrame      = `{"name":"","type":"VALUE","value":""},`
)

func commandLine(c *mesos.CommandInfo) Part {
	p := Part{Kind: CommandLine, Size: escaped(c.GetValue(), 1)}
	for _, a := range c.Arguments {
		p.Size += len(`"",`) + escaped(a, 1)
	}
	return p
}

// uri measures a URI in a list. Mesos writes the fields that are set or have a default.
func uri(u *mesos.CommandInfo_URI) int {
	flag := func(name string, value bool) int {
		if value {
			return len(name) + len(`"":true,`)
		}
		return len(name) + len(`"":false,`)
	}
	n := len(`{"value":""},`) + escaped(u.Value, 1) + flag("extract", u.GetExtract())
	if u.Cache != nil {
		n += flag("cache", *u.Cache)
	}
	if u.Executable != nil {
		n += flag("executable", *u.Executable)
	}
	if u.OutputFile != nil {
		n += len(`"output_file":"",`) + escaped(*u.OutputFile, 1)
	}
	return n
}

// resolved measures a variable in a list, with its secret as a plain value.
func resolved(v *mesos.Environment_Variable) int {
	return len(variableFrame) + escaped(v.Name, 1) + escaped(value(v), 1)
}

// unresolved measures a secret variable in a list, in the form that it has in the task.
func unresolved(v *mesos.Environment_Variable) int {
	n := len(`{"name":"","secret":{"type":"VALUE","value":{"data":""}},"type":"SECRET"},`) + escaped(v.Name, 1)
	return n + base64.StdEncoding.EncodedLen(len(v.Secret.GetValue().GetData())) + escaped(v.Secret.GetReference().GetName(), 1)
}

func value(v *mesos.Environment_Variable) string {
	if v.Secret != nil {
		return string(v.Secret.GetValue().GetData())
	}
	return v.GetValue()
}

// escaped returns the length of s in a JSON string that is nested depth times. Mesos writes JSON
// with RapidJSON, which escapes neither slashes nor characters outside ASCII.
func escaped(s string, depth int) int {
	n := len(s)
	for i := range len(s) {
		switch c := s[i]; {
		case c == '"', c == '\\':
			n += 1<<depth - 1
		case c >= ' ':
		case c == '\b', c == '\f', c == '\n', c == '\r', c == '\t':
			n += 1 << (depth - 1)
		default:
			n += 1<<(depth-1) + len("0000")
		}
	}
	return n
}
