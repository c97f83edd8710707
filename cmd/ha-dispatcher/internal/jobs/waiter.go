package jobs

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// waiter waits for drivers. Unless --timeout is set, it outlasts any outage.
type waiter struct {
	c        *client.Client
	patient  bool
	progress progress
	silent   bool // about outages

	untried  bool // no server has responded to this command yet
	inOutage bool
}

func newWaiter(c *client.Client, cf *cli.ClientFlags) *waiter {
	w := &waiter{c: c, patient: cf.Patient(), progress: progress{out: os.Stderr}}
	if cf.JSON {
		w.progress.out = io.Discard
	}
	return w
}

// outlasts reports whether to try again after a request with this result. It announces each outage once.
func (w *waiter) outlasts(err error) bool {
	if err == nil {
		w.untried, w.inOutage = false, false
		return false
	}
	if !w.patient || !isOutage(err) || (w.untried && isMisconfiguration(err)) {
		return false
	}
	if !w.inOutage && !w.silent {
		w.inOutage = true
		fmt.Fprintln(os.Stderr, "still waiting, until the cluster is back:", cli.Plain(cli.FirstLine(err.Error())))
	}
	return true
}

func isOutage(err error) bool {
	refused, ok := errors.AsType[*client.APIError](err)
	return errors.Is(err, client.ErrUnavailable) || (ok && refused.Status == http.StatusInternalServerError)
}

// isMisconfiguration reports whether an error suggests a mistake in --server or --ca.
func isMisconfiguration(err error) bool {
	name, ok := errors.AsType[*net.DNSError](err)
	return (ok && name.IsNotFound) || errors.As(err, new(*tls.CertificateVerificationError)) || errors.Is(err, http.ErrSchemeMismatch)
}

// do repeats a request for as long as the cluster is down.
func (w *waiter) do(ctx context.Context, request func() error) error {
	for {
		if err := request(); ctx.Err() != nil || !w.outlasts(err) {
			return err
		}
		retry.Sleep(ctx, time.Second)
	}
}

// untilEnded returns a driver once it has ended. It reports all states but the last.
func (w *waiter) untilEnded(ctx context.Context, id string) (*api.Driver, error) {
	for d, err := range w.c.Poll(ctx, id) {
		if w.outlasts(err) {
			continue
		}
		if err != nil || d.FinishedAt != nil {
			return d, err
		}
		w.progress.report(d)
	}
	return nil, ctx.Err()
}

// reasonWait is how long to wait for the reason for a failure. The leader reads the driver's output only after its end.
const reasonWait = 2 * time.Second

// explained reports whether the reason for a driver's termination is final.
func explained(d *api.Driver) bool {
	return d.State != "FAILED" || len(d.Attempts) == 0 || d.Attempts[len(d.Attempts)-1].Failure != nil
}

// untilExplained is untilEnded, but also waits a moment for the reason for a failure.
func (w *waiter) untilExplained(ctx context.Context, id string) (*api.Driver, error) {
	d, err := w.untilEnded(ctx, id)
	if err != nil || explained(d) {
		return d, err
	}
	ctx, cancel := context.WithTimeout(ctx, reasonWait)
	defer cancel()
	for later, err := range w.c.Poll(ctx, id) {
		if err == nil && later.State == d.State && explained(later) {
			return later, nil
		}
	}
	return d, nil
}

// kill kills a driver, unless it has ended.
func (w *waiter) kill(ctx context.Context, id string) error {
	key := client.NewKey()
	err := w.do(ctx, func() error {
		_, err := w.c.Kill(ctx, id, key)
		return err
	})
	if err != nil && !endedBeforeKill(ctx, w.c, id, err) {
		return cli.WithExitCode(cli.ExitUnknown, fmt.Errorf("%s may still be running; to stop it, run 'ha-dispatcher kill %s': %w", id, id, err))
	}
	return nil
}

// hasEnded interprets the result of reading a driver that once existed. Only drivers that have ended are deleted.
func hasEnded(d *api.Driver, err error) bool {
	return cli.IsNotFound(err) || err == nil && d.FinishedAt != nil
}

// reasonInterval is the minimum interval between two reasons printed for the same state, because some reasons change
// with every offer.
const reasonInterval = 3 * time.Second

// progress prints a driver's progress.
type progress struct {
	out       io.Writer
	state     string
	lastText  string
	printedAt time.Time
	links     bool   // also print the addresses of Spark's pages
	link      string // the latest one printed
}

func (p *progress) report(d *api.Driver) {
	if p.links {
		linkRows(func(name string, address any) {
			if link := cli.Plain(fmt.Sprint(name, ": ", address)); link != p.link {
				p.link = link
				fmt.Fprintln(p.out, link)
			}
		}, d.WebUIURL, d.HistoryURL)
	}
	state, why := stage(d)
	text := cli.Plain(state + why)
	if text == p.lastText || state == p.state && time.Since(p.printedAt) < reasonInterval {
		return
	}
	fmt.Fprintln(p.out, d.ID, text)
	p.state = state
	p.lastText = text
	p.printedAt = time.Now()
}

// stage returns a driver's state and what it is waiting for.
func stage(d *api.Driver) (state, why string) {
	state = d.State
	if d.FinishedAt != nil {
		return state, ""
	}
	if d.AgentHost != "" && (state == "LAUNCHING" || state == "RUNNING") {
		state += " on " + d.AgentHost
	}
	switch {
	case d.Waiting != nil:
		why = ": " + d.Waiting.Reason
	case d.State == "LAUNCHING" && d.AppResource != "": // the first status arrives once the files are fetched
		why = ", which is fetching its files"
	}
	return state, why
}
