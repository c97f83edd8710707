package ui

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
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

// reasonCache caches the leader's reasons why queued drivers are waiting.
type reasonCache struct {
	mu    sync.Mutex
	texts map[string]string
	at    time.Time
}

// reasonTTL is how long the reasons are cached, so that not every request asks the leader.
const reasonTTL = 5 * time.Second

// reasons returns why each queued driver among drivers is waiting, by id.
func (v *pageRequest) reasons(drivers []*fsm.Driver) map[string]string {
	out := make(map[string]string)
	unknown := v.why.lookup(v.cfg.Clock(), drivers, out)
	if len(unknown) > 0 && v.members.Leader != "" {
		fetched := v.d.Reasons(v.r.Context(), unknown)
		if v.r.Context().Err() != nil {
			v.why.evict(unknown)
			return out
		}
		maps.Copy(out, fetched)
		v.why.store(fetched)
	}
	return out
}

// now returns the current time, and the drivers that the leader says could never be launched.
func (v *pageRequest) now() query.StuckCriteria {
	now := query.StuckCriteria{Ms: v.cfg.Clock().UnixMilli(), KillGrace: v.cfg.KillGracePeriod}
	if v.members.Leader != "" && v.view.Counts().Waiting > 0 {
		now.Impossible = v.impossibleDrivers(v.r.Context())
	}
	return now
}

// longQueue is the number of queued drivers above which pages share the leader's list of impossible drivers.
const longQueue = 1000

// impossibleList caches that list for reasonTTL.
type impossibleList struct {
	lock    chan struct{} // a lock that a caller can stop waiting for
	reasons map[string]string
	at      time.Time
}

// impossibleDrivers returns a map that must not be modified.
func (v *pageRequest) impossibleDrivers(ctx context.Context) map[string]string {
	if v.view.Counts().Waiting <= longQueue || v.consistency == dispatcher.Linearizable {
		return v.d.Reasons(ctx, nil)
	}
	l := &v.impossible
	select {
	case l.lock <- struct{}{}:
		defer func() { <-l.lock }()
	case <-ctx.Done():
		return nil
	}
	if v.cfg.Clock().Sub(l.at).Abs() >= reasonTTL {
		if fetched := v.d.Reasons(ctx, nil); ctx.Err() == nil {
			l.reasons, l.at = fetched, v.cfg.Clock()
		}
	}
	return l.reasons
}

// lookup adds the cached reasons to out, and returns the ids that the caller must ask about.
func (r *reasonCache) lookup(now time.Time, drivers []*fsm.Driver, out map[string]string) (unknown []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.texts == nil || now.Sub(r.at) >= reasonTTL {
		r.texts, r.at = make(map[string]string), now
	}
	for _, d := range drivers {
		if d.State != fsm.DriverQueued {
			continue
		}
		text, known := r.texts[d.ID]
		if out[d.ID] = text; !known {
			r.texts[d.ID] = "" // keeps concurrent requests from asking too
			unknown = append(unknown, d.ID)
		}
	}
	return unknown
}

func (r *reasonCache) store(fetched map[string]string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.Copy(r.texts, fetched)
}

// evict lets the next request ask about these drivers.
func (r *reasonCache) evict(ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range ids {
		delete(r.texts, id)
	}
}

func (v *pageRequest) redactor() query.Redactor { return dispatcher.SpecRedactor(v.d.Redaction()) }
