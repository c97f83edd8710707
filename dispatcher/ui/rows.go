package ui

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// lines is a list with one line for each driver, application or executor. On a phone, each
// takes up to three short lines.
type lines struct {
	Of    string // prefix of the row ids, which let a refresh preserve the row in use
	Heads [6]string
	Tags  *[3]string // columns after the name; "" hides one
	Rows  []row
	Acts  string // the root URL if rows can be selected for bulk actions
	// Unlisted has the drivers that "Select all" selects in addition to the rows; see visit.unlisted.
	Unlisted string
	// Partial says that "Select all" leaves out drivers that are not on this page; empty if there are none.
	Partial string
	Order   sorting
}

// Values of lines.Partial.
const (
	moreMatch    = "more drivers match"
	moreMayMatch = "more drivers may match"
)

type row struct {
	State     string
	Link      string // optional
	ID, Name  string
	Tags      [3][]tag
	Detail    string // where it runs, what it waits for, how long it ran, or why it failed
	Resources string
	Since     stamp // when it entered its state
	Action    *action

	Resubmitted string // the id of its resubmission
	Run         bool   // of a schedule: both ends of its id are informative

	cores  float64
	memMiB int64
	ranMs  int64 // if Detail says how long it ran
}

// rowOrders has an entry for each of columns and tagColumns.
var rowOrders = comparisons[row]{
	"state":     byText(func(r row) string { return r.State }),
	"id":        byText(func(r row) string { return r.ID }),
	"name":      byText(func(r row) string { return r.Name }),
	"queue":     byText(func(r row) string { return r.firstTag(0) }),
	"user":      byText(func(r row) string { return r.firstTag(1) }),
	"labels":    byText(func(r row) string { return r.firstTag(2) }),
	"detail":    func(a, b row) int { return cmp.Or(cmp.Compare(a.ranMs, b.ranMs), compareNaturally(a.Detail, b.Detail)) },
	"resources": func(a, b row) int { return cmp.Or(cmp.Compare(a.cores, b.cores), cmp.Compare(a.memMiB, b.memMiB)) },
	"since":     byNumber(func(r row) int64 { return r.Since.ms }),
}

func (r row) firstTag(i int) string {
	if len(r.Tags[i]) == 0 {
		return ""
	}
	return r.Tags[i][0].Text
}

// finishLines sorts the rows, and removes the column of checkboxes if no row has one. partial is as for sortRows.
func (v *pageRequest) finishLines(l *lines, table string, partial bool) {
	l.Order = sortRows(v, table, l.Rows, rowOrders, partial)
	if l.Unlisted != "" || slices.ContainsFunc(l.Rows, func(r row) bool { return r.Action != nil }) {
		l.Acts = v.root()
	}
}

// tag is a queue, user or label. It links to the drivers that share it.
type tag struct{ Text, Link string }

func (v *pageRequest) driverLines(drivers []*fsm.Driver) lines {
	out := lines{Heads: [6]string{"State", "Driver ID", "Name", "Details", "Driver Resources", "Since"}, Tags: &v.tagged}
	why := v.reasons(drivers)
	for _, d := range drivers {
		d = query.RedactedDriver(d)
		out.Rows = append(out.Rows, row{
			State: string(d.State), Link: v.root() + "driver?id=" + url.QueryEscape(d.ID), ID: d.ID, Name: v.nameOf(d),
			Detail: cmp.Or(restyled(why[d.ID]), detail(d)), Run: d.Run.Schedule != "", cores: d.Cores, memMiB: d.MemMiB,
			Resources: resources(d), Since: v.at(d.ChangedMs), Action: v.bulkActionFor(d), Tags: v.tags(d),
			Resubmitted: d.ResubmittedAs,
		})
		if d.State == fsm.DriverFinished {
			out.Rows[len(out.Rows)-1].ranMs = v.ranFor(d)
		}
	}
	return out
}

// nameOf returns the name to show for a driver. A run that has no name but its shell command gets that of its schedule.
func (v *pageRequest) nameOf(d *fsm.Driver) string {
	if d.Run.Schedule != "" && v.isUnnamedCommand(d) {
		return d.Run.Schedule
	}
	return query.RedactedDriver(d).Name
}

func (v *pageRequest) isUnnamedCommand(d *fsm.Driver) bool {
	desc, err := v.d.Description(d)
	return err == nil && desc.Command != "" && (desc.Name == "command" || desc.Name == sparkconf.NameOfCommand(desc.Command))
}

// tags returns the queue, the user and the labels of a driver.
func (v *pageRequest) tags(d *fsm.Driver) (all [3][]tag) {
	add := func(i int, head, filter, text, value string) {
		if text != "" {
			v.tagged[i] = head
			all[i] = append(all[i], tag{text, v.driversWith(filter, value)})
		}
	}
	add(0, "Queue", "queue", query.Queue(d), query.Queue(d))
	add(1, "User", "user", d.User, d.User)
	for _, l := range query.Labels(d, v.redactor()) {
		add(2, "Labels", "label", l, query.JoinLabels([]string{l}))
	}
	return all
}

func detail(d *fsm.Driver) string {
	a := d.Current()
	switch {
	case d.State == fsm.DriverFinished && a != nil && a.StartedMs != 0:
		return "ran for " + span(a.StartedMs, a.EndedMs)
	case d.State == fsm.DriverFinished:
		return ""
	case d.State == fsm.DriverQueued:
		return cmp.Or(d.Reason, "in queue "+query.Queue(d))
	case d.State.Active() && d.NextAttempt > 1:
		return "attempt " + strconv.Itoa(int(d.NextAttempt)) + " on " + cmp.Or(a.AgentHost, a.AgentID)
	case d.State.Active():
		return "on " + cmp.Or(a.AgentHost, a.AgentID)
	case d.State == fsm.DriverKilled && d.TimedOut:
		return restyled(d.Reason)
	case d.State == fsm.DriverKilled:
		return d.Reason
	}
	return query.LastFailure(d)
}

func resources(d *fsm.Driver) string { return room(d.Cores, d.MemMiB) }

// ranFor returns the milliseconds for which the latest attempt of a driver has run, or -1 if it has none.
func (v *pageRequest) ranFor(d *fsm.Driver) int64 {
	a := d.Current()
	if a == nil || a.Dropped {
		return -1
	}
	end := cmp.Or(a.EndedMs, d.FinishedMs, v.cfg.Clock().UnixMilli())
	return max(end-cmp.Or(a.StartedMs, a.LaunchedMs), 0)
}
