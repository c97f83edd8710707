package schedules

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
)

// periodFlags holds --from and --to, which select a period of a schedule's times. Each is a date or a time.
// 'schedule times' and 'schedule backfill' share them.
type periodFlags struct{ from, to string }

func (p *periodFlags) register(c *cobra.Command) {
	c.Flags().StringVar(&p.from, "from", "", "start of the period, such as 2026-11-01 or 2026-11-01T02:00:00+01:00")
	c.Flags().StringVar(&p.to, "to", "", "end of the period, which is included")
}

// parse parses both flags. An omitted flag yields the zero units.PeriodEnd, or a usage error if required is set.
func (p *periodFlags) parse(required bool) (from, to units.PeriodEnd, err error) {
	if required && (p.from == "" || p.to == "") {
		return from, to, cli.UsageError("give both --from and --to, such as --from 2026-11-01 --to 2026-11-07")
	}
	if p.from != "" {
		from, err = parseDateOrTime("--from", p.from)
	}
	if err == nil && p.to != "" {
		to, err = parseDateOrTime("--to", p.to)
	}
	return from, to, err
}

// resolvePeriod returns the first and last moment of a period, reading dates in the time zone of s. cutAtNow reports
// whether the period was cut off at now; see units.ResolvePeriod. A zone that this machine does not know is an error only
// if the period has a date.
func resolvePeriod(s *api.Schedule, from, to units.PeriodEnd, now time.Time) (first, last time.Time, cutAtNow bool, err error) {
	zone, err := time.LoadLocation(s.Timezone)
	if err != nil && (from.Date || to.Date) {
		return first, last, false, fmt.Errorf("%w; give times with an offset instead of dates", err)
	}
	first, last, cutAtNow = units.ResolvePeriod(from, to, zone, now)
	return first, last, cutAtNow, nil
}

// parseDateOrTime parses text, the value of flag, as a date or a time. A time without an offset is in the local time
// zone.
func parseDateOrTime(flag, text string) (end units.PeriodEnd, err error) {
	if end, ok := units.ParsePeriod(text, time.Local); ok {
		return end, nil
	}
	return end, cli.UsageError("%s %q: must be a time such as 2026-11-01 or 2026-11-01T02:00:00+01:00", flag, text)
}
