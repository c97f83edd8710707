package ui

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Drivers, applications and executors are all listed in the same kind of table. This file defines that table, and
// builds its rows for drivers.

// rowTable is a table with one row for each driver, application or executor. The template "lines" renders it.
type rowTable struct {
	Of    string     // prefix of the rows' HTML IDs, which let a refresh preserve the row in use
	Heads [6]string  // headings, in the order of columns
	Tags  *[3]string // headings of the tag columns, which follow the name; "" hides one
	Rows  []row
	Acts  string // the root URL if rows can be selected for bulk actions
	// Unlisted has the drivers that "Select all" selects in addition to the rows; see pageRequest.unlistedActions.
	Unlisted string
	// Partial says that "Select all" leaves out drivers that are not on this page; empty if there are none.
	Partial string
	Order   sorting
}

// Values of rowTable.Partial.
const (
	moreMatch    = "more drivers match"
	moreMayMatch = "more drivers may match"
)

// row is one driver, application or executor in a rowTable.
type row struct {
	State     string
	Link      string // optional
	ID, Name  string
	Tags      [3][]tag // in the order of tagColumns
	Detail    string   // where it runs, what it waits for, how long it ran, or why it failed
	Resources string
	Since     timestamp // when it entered its state
	Action    *action   // nil if the row cannot be selected

	Resubmitted string // ID of the driver that repeats this one
	Run         bool   // it is a run of a schedule, so both ends of its ID are informative

	// Sort keys for the columns whose text does not sort well.
	cores  float64
	memMiB int64
	ranMs  int64 // set if Detail says how long the driver ran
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

// firstTag returns the text by which tag column i sorts the row.
func (r row) firstTag(i int) string {
	if len(r.Tags[i]) == 0 {
		return ""
	}
	return r.Tags[i][0].Text
}

// finishTable sorts the rows, and adds the column of checkboxes if anything can be selected. tableID and partial are
// passed to sortRows.
func (pr *pageRequest) finishTable(t *rowTable, tableID string, partial bool) {
	t.Order = sortRows(pr, tableID, t.Rows, rowOrders, partial)
	if t.Unlisted != "" || slices.ContainsFunc(t.Rows, func(r row) bool { return r.Action != nil }) {
		t.Acts = pr.root()
	}
}

// tag is a queue, user or label. It links to the drivers that share it.
type tag struct{ Text, Link string }

// driverTable returns a table of these drivers, with their secrets redacted. The caller must pass it to finishTable.
// All such tables on a page share pr.tagHeads, so they have the same columns.
func (pr *pageRequest) driverTable(drivers []*fsm.Driver) rowTable {
	table := rowTable{Heads: [6]string{"State", "Driver ID", "Name", "Details", "Driver Resources", "Since"}, Tags: &pr.tagHeads}
	reasons := pr.queuedReasons(drivers)
	for _, d := range drivers {
		d = query.RedactedDriver(d)
		reason := cmp.Or(reasons[d.ID], pr.impossibleWhy[d.ID])
		table.Rows = append(table.Rows, row{
			State: string(d.State), Link: pr.itemLink("driver", d.ID), ID: d.ID, Name: pr.nameOf(d),
			Detail: cmp.Or(restyle(reason), driverDetail(d)), Run: d.Run.Schedule != "", cores: d.Cores, memMiB: d.MemMiB,
			Resources: driverResources(d), Since: pr.timeAt(d.ChangedMs), Action: pr.bulkAction(d), Tags: pr.tags(d),
			Resubmitted: d.ResubmittedAs,
		})
		if d.State == fsm.DriverFinished {
			table.Rows[len(table.Rows)-1].ranMs = pr.runTimeMs(d)
		}
	}
	return table
}

// nameOf returns the name to show for a driver. A run that has no name but its shell command gets that of its schedule.
func (pr *pageRequest) nameOf(d *fsm.Driver) string {
	if d.Run.Schedule != "" && pr.isUnnamedCommand(d) {
		return d.Run.Schedule
	}
	return query.RedactedDriver(d).Name
}

// isUnnamedCommand reports whether a driver is a shell command that has only a generated name.
func (pr *pageRequest) isUnnamedCommand(d *fsm.Driver) bool {
	desc, err := pr.source.Description(d)
	return err == nil && desc.Command != "" && (desc.Name == "command" || desc.Name == sparkconf.NameOfCommand(desc.Command))
}

// tags returns the queue, the user and the labels of a driver. It also sets the heading in pr.tagHeads of each column
// that the driver has a value for, which makes the column visible.
func (pr *pageRequest) tags(d *fsm.Driver) (byColumn [3][]tag) {
	add := func(i int, head, filter, text, value string) {
		if text != "" {
			pr.tagHeads[i] = head
			byColumn[i] = append(byColumn[i], tag{text, pr.driversLink(filter, value)})
		}
	}
	add(0, "Queue", "queue", query.Queue(d), query.Queue(d))
	add(1, "User", "user", d.User, d.User)
	for _, l := range query.Labels(d, pr.redactor()) {
		add(2, "Labels", "label", l, query.JoinLabels([]string{l}))
	}
	return byColumn
}

// driverDetail returns the most useful fact about a driver in its state: where it runs, why it waits, how long it ran,
// or why it ended.
func driverDetail(d *fsm.Driver) string {
	a := d.Current()
	switch {
	case d.State == fsm.DriverFinished && a != nil && a.StartedMs != 0:
		return "ran for " + formatSpan(a.StartedMs, a.EndedMs)
	case d.State == fsm.DriverFinished:
		return ""
	case d.State == fsm.DriverQueued:
		return cmp.Or(d.Reason, "in queue "+query.Queue(d))
	case d.AwaitsAgent():
		return "on " + query.SilentAgent(d)
	case d.State.Active() && d.NextAttempt > 1:
		return "attempt " + strconv.Itoa(int(d.NextAttempt)) + " on " + cmp.Or(a.AgentHost, a.AgentID)
	case d.State.Active():
		return "on " + cmp.Or(a.AgentHost, a.AgentID)
	case d.State == fsm.DriverKilled && d.TimedOut:
		return restyle(d.Reason)
	case d.State == fsm.DriverKilled:
		return d.Reason
	}
	return query.LastFailure(d)
}

// driverResources formats the cores and the memory that a driver requests.
func driverResources(d *fsm.Driver) string { return formatRoom(d.Cores, d.MemMiB) }

// runTimeMs returns how long the latest attempt of a driver has run, or -1 if there is no attempt or it was dropped.
func (pr *pageRequest) runTimeMs(d *fsm.Driver) int64 {
	a := d.Current()
	if a == nil || a.Dropped {
		return -1
	}
	end := cmp.Or(a.EndedMs, d.FinishedMs, pr.cfg.Clock().UnixMilli())
	return max(end-cmp.Or(a.StartedMs, a.LaunchedMs), 0)
}
