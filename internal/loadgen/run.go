package loadgen

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
)

// Run sends load to the servers and returns a report. An error means that the configuration is invalid; failed
// requests are part of the report. If ctx is done early, the report covers the requests so far.
func Run(ctx context.Context, cfg Config) (*Report, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	var clients []*client
	stats, elapsed := cfg.Run(ctx, func(i int) Client {
		clients = append(clients, cfg.newClient(i))
		return clients[i]
	})
	r := &Report{
		Mode: cfg.Mode, Servers: cfg.Servers, Clients: cfg.Clients, KeepAlive: !cfg.CloseConnections, Rate: cfg.Rate,
		Properties: cfg.Properties, Seconds: elapsed.Seconds(), Submit: stats[string(Submit)], Status: stats[string(Status)],
		States: make(map[string]int),
	}
	for _, c := range clients {
		r.IDs = append(r.IDs, c.ids...)
		for state, n := range c.states {
			r.States[state] += n
		}
	}
	return r, nil
}

// Report is the result of Run. Its first fields repeat the configuration.
type Report struct {
	Mode       Mode     `json:"mode"`
	Servers    []string `json:"servers"`
	Clients    int      `json:"clients"`
	KeepAlive  bool     `json:"keepAlive"`
	Rate       float64  `json:"rate,omitempty"` // configured rate, per second
	Properties int      `json:"properties"`
	Seconds    float64  `json:"seconds"`          // elapsed time
	Submit     *Stats   `json:"submit,omitempty"` // nil if there was no such request, as is Status
	Status     *Stats   `json:"status,omitempty"`
	// States counts the driver states in status responses.
	States map[string]int `json:"states,omitempty"`
	// Verified is the result of Verify, or nil if it wasn't called.
	Verified *Verification `json:"verified,omitempty"`

	// IDs lists the acknowledged submissions.
	IDs []string `json:"-"`
}

// WriteTable writes the report in human-readable form.
func (r *Report) WriteTable(w io.Writer) error {
	connections := "persistent connections"
	if !r.KeepAlive {
		connections = "a new connection per request"
	}
	fmt.Fprintf(w, "%s at %s: %d clients, %s, %d properties, %.2f s\n\n",
		r.Mode, strings.Join(r.Servers, ", "), r.Clients, connections, r.Properties, r.Seconds)
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(tw, "\tok\trefused\tunknown\tok/s\tp50 ms\tp90 ms\tp99 ms\tp99.9 ms\tmax ms\t")
	firstErrors := ""
	for _, row := range []struct {
		name string
		*Stats
	}{{"submit", r.Submit}, {"status", r.Status}} {
		if row.Stats == nil {
			continue
		}
		l := row.Latency
		fmt.Fprintf(tw, "%s\t%d\t%d\t%d\t%.0f\t%.2f\t%.2f\t%.2f\t%.2f\t%.2f\t\n",
			row.name, row.OK, row.Refused, row.Unknown, row.PerSecond, l.P50, l.P90, l.P99, l.P999, l.Max)
		if row.FirstError != "" {
			firstErrors += fmt.Sprintf("\nfirst error: %s\n", row.FirstError)
		}
	}
	if err := tw.Flush(); err != nil {
		return err
	}
	fmt.Fprint(w, firstErrors)
	if len(r.States) > 0 {
		fmt.Fprintf(w, "\nstates: %s\n", formatCounts(r.States))
	}
	if v := r.Verified; v != nil {
		lostLabel := "lost"
		if v.MayBeForgotten() {
			lostLabel = "lost or forgotten"
		}
		fmt.Fprintf(w, "\nof %d acknowledged: %d known (%s), %d %s, %d not answered, %d duplicate ids\n",
			v.Acknowledged, v.Known, formatCounts(v.States), v.Lost, lostLabel, v.Failed, v.Duplicates)
	}
	return nil
}

// formatCounts formats a map as "key count, key count", sorted by key.
func formatCounts(m map[string]int) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, fmt.Sprintf("%s %d", k, m[k]))
	}
	return strings.Join(parts, ", ")
}
