package jobs

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// aboutDriverIDs explains what commands accept as DRIVER-ID.
const aboutDriverIDs = `
You can name a driver by its id, the start of its id, or its name. If several drivers match, add --latest to pick the
one that was submitted last.`

// finder resolves a driver id, id prefix or name.
type finder struct {
	latest bool
	strict bool // the command changes the driver, so a vague prefix won't do
}

func (f *finder) register(fl *pflag.FlagSet) {
	fl.BoolVar(&f.latest, "latest", false, "if several drivers match a name, use the most recently submitted one")
	cli.NeverAValue(fl, "--latest")
}

// driver resolves word, which is a driver's id, id prefix or name, to an id. If several drivers match, it fails
// unless --latest is set.
func (f finder) driver(ctx context.Context, c *client.Client, word string) (string, error) {
	if strings.Trim(word, ".") != "" { // a path cannot end with . or ..
		_, err := c.Lookup(ctx, word)
		if err == nil {
			return word, nil
		}
		if !cli.IsNotFound(err) {
			return "", fmt.Errorf("%s: %w", word, err)
		}
	}
	var found []string
	var passed string // the latest id of which word is a vague prefix
	for d, err := range c.Drivers(ctx, client.ListOptions{Text: word}) {
		if err != nil {
			return "", err
		}
		if d.Name != word && !strings.HasPrefix(d.ID, word) {
			continue
		}
		if f.strict && d.Name != word && isTooShort(word, d) {
			passed = cmp.Or(passed, d.ID)
			continue
		}
		if found = append(found, d.ID); f.latest {
			break
		}
		if len(found) == 2 {
			return "", fmt.Errorf("several drivers have the name %[1]q or an id that begins with it, such as %[2]s and %[3]s: "+
				"add --latest for the one that was submitted last; 'ha-dispatcher list --search %[1]q' lists them", word, found[0], found[1])
		}
	}
	if len(found) == 0 && passed != "" {
		return "", fmt.Errorf("no driver has the name %q, and it is too short to be an abbreviation of an id such as "+
			"%s: include part of the date", word, passed)
	}
	if len(found) == 0 {
		return "", fmt.Errorf("no driver has the id or the name %q: 'ha-dispatcher list' shows the latest", word)
	}
	return found[0], nil
}

// idTime matches the time in a driver's id, with the hyphen before it.
var idTime = regexp.MustCompile(`-\d{8}T?\d{6}Z?-\d+$`)

// isTooShort reports whether a prefix of a driver's id is more likely a mistake, such as "driver-$UNSET" or part of another
// schedule's name: it ends before the time, and is not the name of the driver's schedule, with or without its hyphen.
func isTooShort(prefix string, d api.Summary) bool {
	at := idTime.FindStringIndex(d.ID)
	if at == nil || len(prefix) > at[0]+1 || prefix == d.Schedule {
		return false
	}
	namedAfterSchedule := strings.Contains(d.ID[at[0]:], "T") // other ids have only digits in their time
	return !namedAfterSchedule || len(prefix) <= at[0]
}
