package cli

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
)

// This file defines the syntax of flag values that pflag does not know, or that is wider or narrower here: durations in
// days, finite numbers, and lists of peers.

// normalizedValue is a pflag.Value that rewrites or rejects a flag's text before the underlying value parses it.
type normalizedValue struct {
	pflag.Value
	normalize func(string) (string, error)
}

// Set implements pflag.Value.
func (v *normalizedValue) Set(text string) error {
	text, err := v.normalize(text)
	if err != nil {
		return err
	}
	return v.Value.Set(text)
}

// NormalizeFlag makes f pass its text through normalize, which may rewrite or reject it.
func NormalizeFlag(f *pflag.Flag, normalize func(string) (string, error)) {
	f.Value = &normalizedValue{f.Value, normalize}
}

// normalizeValues gives the flags of c and its subcommands the same syntax for each kind of value.
func normalizeValues(c *cobra.Command) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		_, isMoment := f.Value.(*Moment)
		switch _, isAge := f.Value.(*Age); {
		case isAge, isMoment: // Age.Set already uses units.ParseDuration
		case f.Value.Type() == "duration":
			NormalizeFlag(f, normalizeDuration)
		case f.Value.Type() == "float64":
			NormalizeFlag(f, RequireFinite)
		case f.Name == "days":
			NormalizeFlag(f, normalizeDays)
		}
	})
	for _, sub := range c.Commands() {
		normalizeValues(sub)
	}
}

// normalizeDuration converts a duration in the syntax of units.ParseDuration, such as 7d, to one that pflag accepts.
func normalizeDuration(text string) (string, error) {
	d, err := units.ParseDuration(text)
	return d.String(), err
}

// RequireFinite rejects NaN and infinities, which pflag accepts. It leaves other errors to the flag's own parser, and
// is meant for NormalizeFlag.
func RequireFinite(text string) (string, error) {
	if n, _ := strconv.ParseFloat(text, 64); math.IsNaN(n) || math.IsInf(n, 0) {
		return "", errors.New("must be a number such as 8 or 0.5")
	}
	return text, nil
}

// normalizeDays converts a value of --days to a number. It also accepts a duration of whole days, and "never" for 0.
func normalizeDays(text string) (string, error) {
	if _, err := strconv.ParseInt(text, 0, 64); err == nil {
		return text, nil
	}
	if strings.EqualFold(text, "never") {
		return "0", nil
	}
	d, err := units.ParseDuration(text)
	if err != nil || d%units.Day != 0 {
		return "", errors.New("must be a number of whole days, such as 90 or 90d")
	}
	return strconv.Itoa(int(d / units.Day)), nil
}

// IfGiven returns a pointer to value if the flag with the given name was set, and otherwise nil.
func IfGiven[T any](fl *pflag.FlagSet, name string, value T) *T {
	if !fl.Changed(name) {
		return nil
	}
	return &value
}

// Age is the value of a flag that takes a positive duration, such as --since. It is zero if the flag is not set.
type Age time.Duration

// Type implements pflag.Value.
func (a *Age) Type() string { return "duration" }

// String implements pflag.Value.
func (a *Age) String() string {
	if *a == 0 {
		return ""
	}
	return time.Duration(*a).String()
}

// Set implements pflag.Value.
func (a *Age) Set(text string) error {
	d, err := units.ParseDuration(text)
	*a = Age(d)
	if err != nil || *a <= 0 {
		return errors.New("must be a time such as 90m, 12h or 7d")
	}
	return nil
}

// Moment is the value of a flag that takes an Age, a date or a time. It is zero if the flag is not set.
type Moment struct {
	Age
	End units.PeriodEnd // for an Age, that long before the flag was set
}

// Set implements pflag.Value.
func (m *Moment) Set(text string) error {
	end, ok := units.ParsePeriod(text, time.Local)
	*m = Moment{End: end}
	if ok {
		return nil
	}
	if err := m.Age.Set(text); err != nil {
		return fmt.Errorf("%w, or a date such as 2026-11-01 or '2026-11-01 02:00'", err)
	}
	m.End.Time = time.Now().Add(-time.Duration(m.Age))
	return nil
}

// JoinLater is the value of --peers that makes a node wait until it is added to a cluster.
const JoinLater = "none"

// ParsePeers parses the value of --peers, a comma-separated list of id=host:port[=restaddr]. It returns no peers for
// JoinLater or an empty text.
func ParsePeers(text string) ([]node.Peer, error) {
	var out []node.Peer
	if text == JoinLater || text == "" {
		return nil, nil
	}
	for item := range strings.SplitSeq(text, ",") {
		parts := strings.Split(strings.TrimSpace(item), "=")
		if len(parts) < 2 || len(parts) > 3 || parts[0] == "" || !netutil.HasPort(parts[1]) {
			return nil, UsageError("--peers %q: must be id=host:port[=restaddr]", item)
		}
		p := node.Peer{ID: parts[0], Raft: parts[1]}
		if len(parts) == 3 {
			p.REST = parts[2]
		}
		out = append(out, p)
	}
	return out, nil
}
