package jobs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// selection chooses the drivers that 'kill' or 'resubmit' changes. The user either names the drivers, or selects them
// with filter flags and then confirms the list.
type selection struct {
	filter
	finder
	yes bool // --yes: skip the confirmation
}

// register declares the filter flags, --latest and --yes on c.
func (s *selection) register(c *cobra.Command) {
	s.strict = true // a vague prefix must not select a driver to change
	s.filter.register(c.Flags())
	s.finder.register(c.Flags())
	c.Flags().BoolVarP(&s.yes, "yes", "y", false, "do not ask for confirmation")
}

// check returns a usage error unless the user has either named drivers in words or set a filter, but not both.
func (s *selection) check(c *cobra.Command, words []string) error {
	switch hasNames := len(words) > 0; {
	case !hasNames && s.isEmpty():
		return cli.UsageError("name the drivers to %s, or select them by %s\nSee '%s --help'", c.Name(), filterFlagNames, c.CommandPath())
	case hasNames && !s.isEmpty():
		return cli.UsageError("name the drivers to %s, or select them by %s, but not both", c.Name(), filterFlagNames)
	case !hasNames && s.latest:
		return cli.UsageError("--latest needs a driver's name, because flags select all drivers that match")
	}
	return nil
}

// forEach calls do for each driver that words name. With filters, words are the IDs from confirm, which need no lookup.
//
// A failure for one driver does not stop the others, and forEach returns all errors together.
func (s *selection) forEach(ctx context.Context, cl *client.Client, words []string, do func(id string) error) error {
	var errs []error
	anyChanged := false
	for _, id := range words {
		var err error
		if s.isEmpty() {
			id, err = s.resolve(ctx, cl, id)
		}
		if err == nil {
			if err = do(id); err == nil {
				anyChanged = true
				continue
			}
			err = fmt.Errorf("%s: %w", id, err)
		}
		errs = append(errs, err)
	}
	err := errors.Join(errs...)
	if anyChanged && (errors.Is(err, client.ErrUnavailable) || cli.ExitCode(err) == cli.ExitUsage) {
		// Some drivers were changed, but these exit codes would say that nothing was done.
		return cli.WithExitCode(cli.ExitUnknown, err)
	}
	return err
}

// maxDriversInPrompt is how many drivers the confirmation prompt shows.
const maxDriversInPrompt = 30

// eligibleOf returns the eligible ones of all drivers that match the flags. It is an error if there are none. verb names
// the action in messages, such as "kill".
func eligibleOf(all []api.Summary, verb string, eligible func(api.Summary) bool) ([]api.Summary, error) {
	matching := len(all)
	if matching == 0 {
		return nil, fmt.Errorf("no driver to %s: none matches these flags", verb)
	}
	drivers := slices.DeleteFunc(all, func(d api.Summary) bool { return !eligible(d) })
	if len(drivers) == 0 {
		return nil, fmt.Errorf("no driver to %s among the %d that these flags select", verb, matching)
	}
	return drivers, nil
}

// confirm returns the IDs of drivers. Unless --yes is set, it first lists the drivers on standard error and asks for
// confirmation.
func (s *selection) confirm(ctx context.Context, verb string, drivers []api.Summary) (ids []string, err error) {
	for _, d := range drivers {
		ids = append(ids, d.ID)
	}
	if s.yes || len(ids) == 0 {
		return ids, nil
	}
	const wide = false
	if err := printDrivers(os.Stderr, drivers[:min(len(drivers), maxDriversInPrompt)], wide); err != nil {
		return nil, err
	}
	if more := len(drivers) - maxDriversInPrompt; more > 0 {
		fmt.Fprintln(os.Stderr, "and", wording.Count(float64(more), "other driver"))
	}
	question := fmt.Sprintf("%s %s?", strings.ToUpper(verb[:1])+verb[1:], wording.Count(float64(len(ids)), "driver"))
	if !cli.Confirm(ctx, question) {
		return nil, cli.ErrNotConfirmed
	}
	return ids, nil
}
