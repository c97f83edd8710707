package operator

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// WithDataFormat also defines -data-format, which overrides Config.DataFormat. It returns f.
// NewFlags leaves it out, because a program may have its own flag with this name.
func (f *Flags) WithDataFormat() *Flags {
	f.add(func(set *flag.FlagSet) {
		set.Var((*formatFlag)(&f.dataFormat), "data-format",
			"`number` for Config.DataFormat; once all nodes run with 2, the cluster switches to that format for good")
	})
	return f
}

type formatFlag uint32

func (f *formatFlag) String() string { return fmt.Sprint(uint32(*f)) }

func (f *formatFlag) Set(text string) error {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n == 0 || uint32(n) > format.DataFormat2 {
		return errors.New("must be 1 or 2")
	}
	*f = formatFlag(n)
	return nil
}

func (s *session) dataFormat(set *flag.FlagSet) action {
	return online(set, 0, func(ctx context.Context, c *client, _ []string) error {
		var st *status
		mayPass := func(err error) bool { return st != nil || exitCode(err) == exitUnavailable }
		problem := c.patiently(ctx, mayPass, func() error {
			best, err := c.choose(ctx)
			if ctx.Err() == nil || st == nil { // after the timeout, the previous answer says more
				st = best.Reply
			}
			if st == nil {
				return err
			}
			return st.checkDataFormat()
		})
		if st != nil && st.NotReady == "" {
			fmt.Fprintln(s.out, "data format", max(st.DataFormat, format.DataFormat1))
		}
		return problem
	})
}

// checkDataFormat returns nil if no member depends on data in format 1.
func (s *status) checkDataFormat() error {
	switch {
	case s.NotReady != "":
		return s.check()
	case s.DataFormat == 0:
		return fmt.Errorf("%s does not know data format 2, so upgrade it", printable(s.Node))
	case s.DataFormatWaiting != "":
		return fmt.Errorf("the switch is not complete: %s", printable(s.DataFormatWaiting))
	case s.DataFormat == format.DataFormat1:
		return errors.New("no member asks for data format 2; if the program uses raftstore.Replicate, restart each with Config.DataFormat 2")
	}
	return nil
}
