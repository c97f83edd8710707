package launch

import (
	"regexp"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// DisplayName returns the name, redacted as in Display. It is often a copy of the command.
func (d *Description) DisplayName(pattern *regexp.Regexp) string {
	if len(d.Name) < repeatedLength {
		return redact.Text(pattern, d.Name)
	}
	return redact.Text(pattern, d.Name, d.repeatedIn(d.Name).repeatedSecrets(pattern)...)
}

// WithoutSecrets redacts those of the description's secrets that a text repeats, such as a label or a message about the driver.
func (d *Description) WithoutSecrets(pattern *regexp.Regexp, text string) string {
	if len(text) < repeatedLength {
		return text
	}
	if !strings.Contains(text, `\`) { // which may escape a part of a secret
		d = d.repeatedIn(text)
	}
	return redact.New(nil, d.repeatedSecrets(pattern)).TextIfKnown(text)
}

// repeatedIn returns the parts of the description from which a text may repeat a secret. Every submission and
// launch needs the name, and searching all parts for secrets would double their cost.
func (d *Description) repeatedIn(shown string) *Description {
	pieces := redact.NewNGramFilter(shown)
	defer pieces.Release(shown)
	related := func(text string) bool { return redact.MayContainSecret(pieces, text) }
	out := &Description{Command: d.Command}
	if slices.ContainsFunc(d.Args, related) {
		out.Args = d.Args // one argument can make the next a secret
	}
	if related(d.AppResource) {
		out.AppResource = d.AppResource
	}
	for _, p := range d.Properties {
		unquoted := p.Key == sparkconf.DriverJavaOptions.Name || p.Key == sparkconf.DriverDefaultJavaOptions.Name
		if related(p.Key) || related(p.Value) || unquoted && strings.ContainsAny(p.Value, `'"`) {
			out.Properties = append(out.Properties, p)
		}
	}
	for _, p := range d.Environment {
		if related(p.Key) || related(p.Value) {
			out.Environment = append(out.Environment, p)
		}
	}
	return out
}
