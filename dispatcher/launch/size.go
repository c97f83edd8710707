package launch

import (
	"fmt"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesossize"
)

// fits returns an error unless c is small enough to start, with room for what the agent adds.
func (b *builder) fits(c *mesos.CommandInfo) error {
	return b.checkSize(c, mesossize.ExecArg.Fits)
}

// checkSize returns an *InvalidError unless enough accepts the text needed to start c.
func (b *builder) checkSize(c *mesos.CommandInfo, enough func(mesossize.ExecArg) bool) error {
	container, err := b.container()
	if err != nil {
		return err
	}
	if t := mesossize.LargestExecArg(&mesos.TaskInfo{Command: c, Container: container}); !enough(t) {
		return b.tooLarge(t.Largest, t.Problem())
	}
	longest := mesossize.Part{Kind: mesossize.CommandLine, Size: len(c.GetValue())}
	for _, v := range c.GetEnvironment().GetVariables() {
		if n := len(v.Name) + len(v.GetValue()); n > longest.Size {
			longest = mesossize.Part{Kind: mesossize.Variable, Name: v.Name, Size: n}
		}
	}
	if longest.Size > MaxCommandLength {
		return b.tooLarge(longest, fmt.Sprintf("%s would have %d bytes, "+
			"but at most %d are allowed", longest, longest.Size, MaxCommandLength))
	}
	return nil
}

// tooLarge adds the remedy for the largest part to a problem.
func (b *builder) tooLarge(largest mesossize.Part, problem string) error {
	key := "submission"
	switch {
	case largest.Kind == mesossize.CommandLine, largest.Name == secretsVariable:
		problem += ". The longest text is " + b.longestText()
	case largest.Kind != mesossize.URIs:
		key = "environmentVariables"
	}
	return &InvalidError{Key: key, Reason: "the driver is too large to start: " + problem + ". " + largest.Remedy()}
}

// longestText names the longest argument or property, with its length.
func (b *builder) longestText() string {
	name, size := "the name of the application's file", len(b.d.AppResource)
	for i, a := range b.d.Args {
		if len(a) > size {
			name, size = fmt.Sprintf("argument %d", i+1), len(a)
		}
	}
	for _, p := range b.layered() {
		if len(p.Value) > size {
			name, size = fmt.Sprintf("%.100s", p.Key), len(p.Value)
		}
	}
	return fmt.Sprintf("%s, with %d bytes", name, size)
}
