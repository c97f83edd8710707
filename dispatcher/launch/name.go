package launch

import (
	"regexp"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// DisplayName returns the name, redacted as in Display. It is often a copy of the command.
func (d *Description) DisplayName(pattern *regexp.Regexp) string {
	if len(d.Name) < repeatedLength {
		return sparkconf.Redact(pattern, d.Name)
	}
	return sparkconf.Redact(pattern, d.Name, d.repeatedIn(d.Name).repeatedSecrets(pattern)...)
}

// WithoutSecrets redacts those of the description's secrets that a text repeats, such as a label or a message about the driver.
func (d *Description) WithoutSecrets(pattern *regexp.Regexp, text string) string {
	if len(text) < repeatedLength {
		return text
	}
	if !strings.Contains(text, `\`) { // which may escape a part of a secret
		d = d.repeatedIn(text)
	}
	return sparkconf.NewRedactor(nil, d.repeatedSecrets(pattern)).Known(text)
}

// repeatedIn returns the parts of the description from which a text may repeat a secret. Every submission and
// launch needs the name, and searching all parts for secrets would double their cost.
func (d *Description) repeatedIn(shown string) *Description {
	var pieces substringFilter
	pieces.add(shown)
	related := func(text string) bool { return pieces.anyIn(text) || strings.Contains(text, "%") } // a password in a URL is also decoded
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

// substringFilter is a Bloom filter of substrings of length repeatedLength.
type substringFilter [1 << 10]uint64

// nextPiece shifts a byte into a piece, and returns the piece's place in a substringFilter.
func nextPiece(piece *uint64, c byte) (word, bit uint64) {
	*piece = (*piece<<8 | uint64(c)) & (1<<(8*repeatedLength) - 1)
	hash := *piece * 0x9e3779b97f4a7c15 >> 48 // Fibonacci hashing
	return hash / 64, 1 << (hash % 64)
}

func (s *substringFilter) add(text string) {
	var piece uint64
	for i := range len(text) {
		if word, bit := nextPiece(&piece, text[i]); i >= repeatedLength-1 {
			s[word] |= bit
		}
	}
}

// anyIn reports whether a text may contain one of the pieces.
func (s *substringFilter) anyIn(text string) bool {
	var piece uint64
	for i := range len(text) {
		if word, bit := nextPiece(&piece, text[i]); s[word]&bit != 0 {
			return true
		}
	}
	return false
}
