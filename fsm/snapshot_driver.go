package fsm

import (
	"bytes"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

// runSpecs has the Spec of each schedule's latest run so far, while a snapshot is written or read. Runs with
// the same one share it, in the snapshot and in memory.
type runSpecs map[string][]byte

// share returns the previous spec of a schedule if it is equal to this one, or else remembers this one.
func (r runSpecs) share(schedule string, spec []byte) (shared []byte, same bool) {
	if previous, found := r[schedule]; found && bytes.Equal(previous, spec) {
		return previous, true
	}
	if schedule != "" {
		r[schedule] = spec
	}
	return spec, false
}

// record returns the record of a driver in the format of a command set.
func (r runSpecs) record(d *Driver, set uint32) *fsmpb.Record {
	p := driverToPB(d)
	rec := &fsmpb.Record{Kind: &fsmpb.Record_Driver{Driver: p}}
	switch _, same := r.share(d.Run.Schedule, d.Spec); {
	case same && set >= commandset.PortableArchivesSince:
		p.Spec, rec.SameSpec = nil, true
	case same && set >= commandset.ScheduleRunsSince:
		p.Spec, rec.Kind = nil, &fsmpb.Record_FurtherRun{FurtherRun: p}
	}
	return rec
}

// driver is the inverse of record. It returns nil if the spec is missing.
func (r runSpecs) driver(rec *fsmpb.Record) *Driver {
	p, same := rec.GetDriver(), rec.SameSpec
	if p == nil {
		p, same = rec.GetFurtherRun(), true
	}
	if same {
		spec, found := r[p.Schedule]
		if p.Spec = spec; !found {
			return nil
		}
	}
	p.Spec, _ = r.share(p.Schedule, p.Spec)
	return driverFromPB(p)
}

func requestToPB(q *request) *fsmpb.Request {
	return &fsmpb.Request{
		Id: q.id[:], Seq: q.seq, Number: uint32(q.number), Fingerprint: q.fingerprint, TimeMs: q.timeMs,
		Code: uint32(q.code), DriverId: q.subject, Message: q.message, Keyed: q.keyed, Early: q.early, ClockMs: q.clockMs,
	}
}

func requestFromPB(p *fsmpb.Request) *request {
	return &request{
		id: RequestID(p.Id), seq: p.Seq, number: Number(p.Number), fingerprint: p.Fingerprint, timeMs: p.TimeMs,
		code: Code(p.Code), subject: p.DriverId, message: p.Message, keyed: p.Keyed, early: p.Early, clockMs: p.ClockMs,
	}
}

// invalidDriver returns why a driver in a snapshot is invalid or inconsistent with the counters in s, or ""
// if it is valid.
func invalidDriver(d *Driver, s *scalars) string {
	switch {
	case d.ID == "" || d.Seq == 0 || d.Seq >= s.nextSeq:
		return "its ID is invalid, or its sequence number is out of range"
	case !finite(d.Priority):
		return "priority is not a finite number"
	case d.State.Terminal() && (d.FinishSeq == 0 || d.FinishSeq >= s.nextFinish):
		return "it has ended, but its position among the finished drivers is out of range"
	case d.State.Active() && len(d.Attempts) == 0:
		return "it is active, but has no attempt"
	case !d.State.Terminal() && !d.State.Active() && d.State != DriverQueued && d.State != DriverRetrying:
		return "unknown state " + string(d.State)
	}
	return ""
}
