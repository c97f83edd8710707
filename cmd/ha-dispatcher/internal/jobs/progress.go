package jobs

import (
	"fmt"
	"io"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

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
