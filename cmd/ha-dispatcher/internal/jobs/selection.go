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
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// selection chooses the drivers that 'kill' or 'resubmit' changes. The user either names the drivers, or selects them
// with filter flags and then confirms the list.
type selection struct {
	filter
	finder
	yes         bool // --yes: skip the confirmation
	oldestFirst bool // process the drivers that the flags select in the order of their submission
	// narrow, if set, receives the drivers that the flags select, and returns those that still need the change.
	narrow func([]api.Summary) ([]api.Summary, error)
}

// register declares the filter flags, --latest and --yes on c.
func (s *selection) register(c *cobra.Command) {
	s.strict = true // a vague prefix must not select a driver to change
	s.filter.register(c.Flags())
	s.finder.register(c.Flags())
	c.Flags().BoolVarP(&s.yes, "yes", "y", false, "do not ask for confirmation")
	cli.NotARequiredValue(c.Flags(), "--yes", "-y")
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

// forEach calls do for each driver that words name. If words is empty, it instead uses the eligible drivers that match
// the flags, once the user has confirmed them. verb names the action in messages, such as "kill".
//
// A failure for one driver does not stop the others, and forEach returns all errors together.
func (s *selection) forEach(ctx context.Context, cl *client.Client, words []string, verb string,
	eligible func(api.Summary) bool, do func(id string) error) error {
	find := s.resolve
	if len(words) == 0 {
		var err error
		if words, err = s.selectByFilter(ctx, cl, verb, eligible); err != nil {
			return err
		}
		// words are complete IDs, which need no lookup.
		find = func(_ context.Context, _ *client.Client, id string) (string, error) { return id, nil }
	}
	var errs []error
	anyChanged := false
	for _, word := range words {
		id, err := find(ctx, cl, word)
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
	if anyChanged && errors.Is(err, client.ErrUnavailable) {
		// Some drivers were changed, but cli.ExitUnavailable would say that nothing was done.
		return cli.WithExitCode(cli.ExitUnknown, err)
	}
	return err
}

// maxDriversInPrompt is how many drivers the confirmation prompt shows.
const maxDriversInPrompt = 30

// selectByFilter returns the IDs of the eligible drivers that match the flags. Unless --yes is set, it lists the
// drivers on standard error and asks for confirmation. It is an error if no driver is eligible, but not if narrow
// removes them all.
func (s *selection) selectByFilter(ctx context.Context, cl *client.Client, verb string,
	eligible func(api.Summary) bool) (ids []string, err error) {
	all, err := s.listDrivers(ctx, cl, 0)
	if err != nil {
		return nil, err
	}
	matching := len(all)
	if matching == 0 {
		return nil, fmt.Errorf("no driver to %s: none matches these flags", verb)
	}
	drivers := slices.DeleteFunc(all, func(d api.Summary) bool { return !eligible(d) })
	if len(drivers) == 0 {
		return nil, fmt.Errorf("no driver to %s among the %d that these flags select", verb, matching)
	}
	if s.narrow != nil {
		if drivers, err = s.narrow(drivers); err != nil {
			return nil, err
		}
	}
	for _, d := range drivers {
		ids = append(ids, d.ID)
	}
	if s.oldestFirst {
		slices.Reverse(ids)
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
