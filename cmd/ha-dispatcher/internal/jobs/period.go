package jobs

import (
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
)

// periodFlags holds --since and --until. With either, the nodes also search their history.
type periodFlags struct{ since, until cli.Moment }

// register declares the flags. what describes the jobs, such as "drivers submitted".
func (p *periodFlags) register(fl *pflag.FlagSet, what string) {
	fl.Var(&p.since, "since", "only "+what+" since this time or date, such as 90m, 7d or 2026-11-01; also searches the history")
	fl.Var(&p.until, "until", "only "+what+" before this time, or up to and including this date; also searches the history")
}

func (p *periodFlags) isSet() bool { return *p != periodFlags{} }

// times returns the start and the end of the period. Each is zero if its flag is not set.
func (p *periodFlags) times() (since, until time.Time, err error) {
	since, until = units.HalfOpenPeriod(p.since.End, p.until.End, time.Local)
	if !until.IsZero() && !since.Before(until) {
		err = cli.UsageError("--since must be earlier than --until")
	}
	return since, until, err
}

// incompleteError returns the error for a search that has reached further back than the history, or nil if completeSince is nil.
func incompleteError(completeSince *time.Time) error {
	if completeSince == nil {
		return nil
	}
	since := completeSince.Add(time.Second - time.Millisecond).Local().Format(time.RFC3339) // rounded up
	return cli.WithExitCode(cli.ExitUnknown,
		fmt.Errorf("older jobs may be missing, because the cluster no longer keeps them all; --since %s gives a complete answer", since))
}
