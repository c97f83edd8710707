package fsm

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// A snapshot is an fsmpb.Header, followed by as many fsmpb.Records as the header counts, and a checksum. The header and
// each record are preceded by their length as a varint. Only records are written; readSnapshot rebuilds the indexes.
//
// Nodes compare their states by their snapshots, so equal states must have equal bytes. Whatever Apply can store,
// readSnapshot must accept, or a node could not start from its own snapshot.
//
// The command line reads an archive with its own Restore, and then sends the file unchanged. So a snapshot must pass the
// checks of the last release, which ignores unknown fields but refuses unknown kinds and states, and values beyond its
// limits. New data therefore goes in new fields.

const (
	// snapshotMagic identifies the header of a snapshot.
	snapshotMagic = "ha-dispatcher state"
	// SnapshotVersion is the snapshot format that this code writes. It can also
	// restore all older ones.
	SnapshotVersion = 1
	// maxRecord is the maximum size of a record in a snapshot. Even a driver of
	// maxCommand bytes with maxAttempts attempts of a few maxText each fits.
	maxRecord = 64 << 20
)

// ErrSnapshot means that a snapshot can't be restored: it was not written by this package, has a newer version, is
// truncated or is damaged. The state is unchanged.
var ErrSnapshot = errors.New("fsm: cannot restore the snapshot")

// WriteTo writes the view as a snapshot. Equal states have equal bytes.
func (v *View) WriteTo(w io.Writer) (int64, error) {
	sum := &checksumWriter{w: w}
	buf := bufio.NewWriterSize(sum, 64<<10)
	err := v.Whole().write(buf)
	if err == nil {
		err = buf.Flush()
	}
	if err == nil {
		_, err = sum.Write(binary.BigEndian.AppendUint32(nil, sum.crc))
	}
	return sum.n, err
}

// write writes the header and the records. Each kind is written in the order of its tree, which is the same on every
// node. readSnapshot relies on applications coming before their executors.
func (v *View) write(w io.Writer) error {
	out := recordWriter{w: w}
	imports, _ := v.ImportRecord()
	out.put(&fsmpb.Header{
		Magic: snapshotMagic, Version: SnapshotVersion, Index: v.scalars.index,
		NextSeq: v.scalars.nextSeq, NextFinishSeq: v.scalars.nextFinish, NextChange: v.scalars.nextChange,
		TimeMs: v.scalars.timeMs, ClockMs: v.scalars.clockMs,
		Policy: v.scalars.policy, Framework: frameworkToPB(v.scalars.framework),
		Drivers:   uint64(v.records.bySeq.Len()),
		Requests:  uint64(v.records.reqOrder.Len() + v.records.keyed.Len() + v.records.memoRecords() + v.records.webhooks.Len()),
		Nodes:     uint64(v.records.nodes.Len()),
		Tokens:    uint64(v.records.tokens.Len()),
		Events:    uint64(len(v.scalars.journal)),
		Schedules: uint64(v.records.schedules.Len()), Quotas: uint64(v.records.quotas.Len()),
		Apps: uint64(v.records.apps.Len()), Executors: uint64(v.records.executors.Len()), NextAppSeq: v.scalars.nextAppSeq,
		FromArchive: v.scalars.fromArchive, CommandSet: v.scalars.set, Files: filesToPB(v), Claims: v.scalars.claims,
		Imports: imports, ImportWhole: v.scalars.importWhole, KeepsPresent: v.scalars.keepsPresent, Pause: v.scalars.pause,
		Counted:           v.scalars.counted,
		AgentExclusions:   v.scalars.agentExclusions,
		ForgottenDriverMs: v.scalars.forgotten.DriverMs, ForgottenAppMs: v.scalars.forgotten.AppMs,
		ForgottenLabelsMs: v.scalars.forgotten.LabelsMs,
	})
	specs := make(runSpecs)
	v.records.bySeq.Scan(func(_ uint64, d *Driver) bool {
		return out.put(specs.record(d, v.scalars.set))
	})
	for _, window := range v.records.windows() {
		window.Scan(func(_ uint64, q *request) bool {
			return out.put(&fsmpb.Record{Kind: &fsmpb.Record_Request{Request: requestToPB(q)}})
		})
	}
	v.records.writeMemos(&out)
	seq := uint64(1 << 61) // beyond that of any request, and below those of the memos
	for h := range v.Webhooks {
		seq++
		out.put(&fsmpb.Record{Kind: standIn(seq), Webhook: h})
	}
	v.Nodes(func(n *Node) bool { return out.put(&fsmpb.Record{Kind: &fsmpb.Record_Node{Node: n}}) })
	v.Tokens(func(k *Token) bool { return out.put(&fsmpb.Record{Kind: &fsmpb.Record_Token{Token: k}}) })
	for _, e := range v.scalars.journal {
		out.put(&fsmpb.Record{Kind: &fsmpb.Record_Event{Event: e}})
	}
	v.Schedules(func(s *Schedule) bool {
		p, queueAll := scheduleToPB(s), s.Overlap == schedule.OverlapQueueAll
		if queueAll { // the last release's command line refuses an archive with that value
			p.Overlap = schedule.OverlapQueue
		}
		return out.put(&fsmpb.Record{Kind: &fsmpb.Record_Schedule{Schedule: p}, QueueAll: queueAll})
	})
	v.Quotas(func(q *Quota) bool { return out.put(&fsmpb.Record{Kind: &fsmpb.Record_Quota{Quota: q}}) })
	v.Apps(func(a *App) bool { return out.put(&fsmpb.Record{Kind: &fsmpb.Record_App{App: appToPB(a)}}) })
	v.records.executors.Scan(func(_ string, e *Executor) bool {
		return out.put(&fsmpb.Record{Kind: &fsmpb.Record_Executor{Executor: executorToPB(e)}})
	})
	return out.err
}

// Release does nothing. It exists for callers that treat all snapshots alike.
func (v *View) Release() {}

// Restore replaces the state with a snapshot. On error, which wraps ErrSnapshot,
// the state is unchanged.
func (s *State) Restore(r io.Reader) error {
	// Read into a separate State, so that readers are not blocked meanwhile, and an error leaves s as it is.
	restored, err := readSnapshot(&checksumReader{r: bufio.NewReaderSize(r, 64<<10)})
	if err != nil {
		return err
	}
	if restored.scalars.keepsPresent {
		restored.keepFrom(s.View())
	}
	s.mu.Lock()
	if restored.scalars.fromArchive {
		restored.scalars.continueFrom(&s.scalars)
	}
	retired := s.scalars.framework.Retired // before the restore
	s.records, s.scalars = restored.records, restored.scalars
	s.requests, s.origins = restored.requests, restored.origins
	s.interner = restored.interner
	s.feed.restart(s.scalars.nextChange)
	s.notifyRetirement(retired)
	s.mu.Unlock()
	return nil
}

// readSnapshot builds a new State from a snapshot, and validates it. It stores the records with the same functions as
// Apply, which rebuilds the indexes, the usage of accounts and the references to files. Errors wrap ErrSnapshot.
func readSnapshot(r *checksumReader) (*State, error) {
	limits := protodelim.UnmarshalOptions{MaxSize: maxRecord}
	var h fsmpb.Header
	if err := limits.UnmarshalFrom(r, &h); err != nil {
		return nil, snapshotErrorf("header: %v", err)
	}
	if h.Magic != snapshotMagic {
		return nil, snapshotErrorf("this is not an ha-dispatcher snapshot")
	}
	if h.Version > SnapshotVersion {
		return nil, snapshotErrorf("version %d is newer than this program, which reads up to %d; upgrade it first", h.Version, SnapshotVersion)
	}
	if reason := validateHeader(&h); reason != "" {
		return nil, snapshotErrorf("header: %s", reason)
	}
	tx := &txn{State: New()}
	tx.scalars = scalarsFromPB(&h)
	tx.records.followCommandSet(tx.scalars.set)
	for _, e := range h.Imports {
		tx.records.imports.Set(e.Id, e)
	}
	// Files must be stored before the drivers and schedules that count their references.
	for _, f := range h.Files {
		tx.records.setFile(fileFromPB(f))
	}
	specs := make(runSpecs)
	for n := range h.Drivers + h.Requests + h.Nodes + h.Tokens + h.Events + h.Schedules + h.Quotas + h.Apps + h.Executors {
		rec := new(fsmpb.Record)
		if err := limits.UnmarshalFrom(r, rec); err != nil {
			return nil, snapshotErrorf("record %d: %v", n, err)
		}
		if rec.Memos != nil {
			if reason := tx.records.restoreMemos(rec.Memos); reason != "" {
				return nil, snapshotErrorf("record %d: %s", n, reason)
			}
			h.Requests-- // the header counts the batch's stand-in as a request
			continue
		}
		if rec.Webhook != nil {
			tx.records.webhooks.Set(rec.Webhook.Queue, rec.Webhook)
			h.Requests-- // likewise
			continue
		}
		if rec.Actual != nil { // releases 0.5.0 to 0.9.0 have wrapped large records in a stand-in
			rec = rec.Actual
		}
		if err := tx.restoreRecord(n, rec, specs); err != nil {
			return nil, err
		}
	}
	if !r.readTrailer() {
		return nil, snapshotErrorf("wrong checksum or trailing data")
	}
	if reason := tx.validateCounts(&h); reason != "" {
		return nil, snapshotErrorf("%s", reason)
	}
	return tx.State, nil
}

// restoreRecord validates and stores a record of a snapshot. n is the record's position, for error messages.
func (t *txn) restoreRecord(n uint64, rec *fsmpb.Record, specs runSpecs) error {
	switch k := rec.Kind.(type) {
	case *fsmpb.Record_Driver, *fsmpb.Record_FurtherRun:
		d := specs.driver(rec)
		if d == nil {
			return snapshotErrorf("record %d: the first run of its schedule is missing", n)
		}
		if _, taken := t.records.driver(d.ID); taken {
			return snapshotErrorf("driver %q is listed twice", d.ID)
		}
		t.interner.internDriver(d)
		if reason := validateDriverRecord(d, &t.scalars); reason != "" {
			return snapshotErrorf("driver %q: %s", d.ID, reason)
		}
		t.indexDriver(d)
	case *fsmpb.Record_Request:
		if len(k.Request.Id) != len(RequestID{}) {
			return snapshotErrorf("record %d: no request id", n)
		}
		q := requestFromPB(k.Request)
		t.indexRequest(q)
		t.scalars.nextReq = max(t.scalars.nextReq, q.seq+1)
	case *fsmpb.Record_Node:
		t.records.nodes.Set(k.Node.Id, k.Node)
	case *fsmpb.Record_Token:
		if reason := validateToken(k.Token); reason != "" {
			return snapshotErrorf("token %q: %s", k.Token.Name, reason)
		}
		t.records.tokens.Set(string(k.Token.Hash), k.Token)
	case *fsmpb.Record_Event:
		t.scalars.journal = append(t.scalars.journal, k.Event)
	case *fsmpb.Record_Schedule:
		if rec.QueueAll {
			k.Schedule.Overlap = schedule.OverlapQueueAll
		}
		if reason := validateSchedule(settingsOf(k.Schedule), CommandVersion); reason != "" {
			return snapshotErrorf("schedule %q: %s", k.Schedule.Name, reason)
		}
		k.Schedule.Driver.Spec, _ = specs.share(k.Schedule.Name, k.Schedule.Driver.Spec)
		t.setSchedule(scheduleFromPB(k.Schedule))
	case *fsmpb.Record_Quota:
		if reason := validateQuota(withoutTime(k.Quota)); reason != "" {
			return snapshotErrorf("quota: %s", reason)
		}
		t.records.quotas.Set(quotaKey(k.Quota.Queue, k.Quota.User), k.Quota)
	case *fsmpb.Record_App:
		a := appFromPB(k.App)
		if reason := validateAppRecord(a, &t.scalars); reason != "" {
			return snapshotErrorf("application %q: %s", a.ID, reason)
		}
		t.records.apps.Set(a.ID, a)
		t.records.chargeAgentExecutors(a, a.AgentExecutors, addCharge)
		t.indexOrigin(a.Origin, originOfApp)
	case *fsmpb.Record_Executor:
		e := executorFromPB(k.Executor)
		if reason := t.records.validateExecutorRecord(e); reason != "" {
			return snapshotErrorf("executor %d of %q: %s", e.Number, e.AppID, reason)
		}
		t.indexExecutor(e)
	default:
		return snapshotErrorf("record %d has an unknown kind", n)
	}
	return nil
}

// snapshotErrorf returns an error that wraps ErrSnapshot.
func snapshotErrorf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrSnapshot, fmt.Sprintf(format, args...))
}

// scalarsFromPB returns the scalars in a header. nextReq and the journal are restored from the records instead.
func scalarsFromPB(h *fsmpb.Header) scalars {
	s := freshScalars()
	s.index, s.timeMs, s.clockMs = h.Index, h.TimeMs, h.ClockMs
	s.nextSeq, s.nextFinish, s.nextChange = h.NextSeq, h.NextFinishSeq, h.NextChange
	s.nextAppSeq = max(h.NextAppSeq, 1)
	s.fromArchive, s.keepsPresent = h.FromArchive, h.KeepsPresent
	s.set = h.CommandSet
	s.claims = h.Claims
	s.pause = h.Pause
	s.counted = h.Counted
	s.agentExclusions = h.AgentExclusions
	s.forgotten = Forgotten{h.ForgottenDriverMs, h.ForgottenAppMs, h.ForgottenLabelsMs}
	s.importWhole = h.ImportWhole
	s.policy = cmp.Or(h.Policy, s.policy)
	if h.Framework != nil {
		s.framework = frameworkFromPB(h.Framework)
	}
	return s
}

// validateHeader returns what is wrong with a snapshot's header, or "" if it is valid.
func validateHeader(h *fsmpb.Header) string {
	if h.Version < 1 || h.NextSeq < 1 || h.NextFinishSeq < 1 || h.NextChange < 1 {
		return "a counter is missing"
	}
	if h.Policy != nil && validatePolicy(h.Policy) != "" {
		return validatePolicy(h.Policy)
	}
	if f := h.Framework; f != nil && !FrameworkState(f.State).known() {
		return "unknown state of the framework " + f.State
	}
	return ""
}

// validateCounts returns how the restored records differ from the header's counts, or "" if they match. That also
// detects duplicate keys, which overwrite each other, and a driver that is not in exactly one index by state.
func (s *State) validateCounts(h *fsmpb.Header) string {
	t := &s.records
	c := t.counts()
	drivers := t.bySeq.Len()
	switch {
	case uint64(drivers) != h.Drivers, c.Waiting+c.Active+c.Retrying+c.Finished != drivers:
		return "the number of drivers differs from the count in the header"
	case uint64(len(s.requests)) != h.Requests, t.reqOrder.Len()+t.keyed.Len() != len(s.requests):
		return "the number of requests differs from the count in the header"
	case uint64(t.nodes.Len()) != h.Nodes:
		return "the number of nodes differs from the count in the header"
	case uint64(t.tokens.Len()) != h.Tokens:
		return "the number of tokens differs from the count in the header"
	// The total number of records is fixed, so a missing or extra event also shows in another count.
	case uint64(len(s.scalars.journal)) != h.Events, h.Events > maxJournal:
		return "the number of events differs from the count in the header"
	case uint64(t.schedules.Len()) != h.Schedules:
		return "the number of schedules differs from the count in the header"
	case uint64(t.quotas.Len()) != h.Quotas:
		return "the number of quotas differs from the count in the header"
	case uint64(t.apps.Len()) != h.Apps:
		return "the number of applications differs from the count in the header"
	case uint64(t.executors.Len()) != h.Executors, t.live.Len()+t.ended.Len() != t.executors.Len():
		return "the number of executors differs from the count in the header"
	}
	return ""
}

// validateDriverRecord returns why a driver in a snapshot is invalid or inconsistent with the counters in s, or ""
// if it is valid.
func validateDriverRecord(d *Driver, s *scalars) string {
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

// validateAppRecord returns why an application in a snapshot is invalid or inconsistent with the counters in
// s, or "" if it is valid.
func validateAppRecord(a *App, s *scalars) string {
	switch {
	case !a.Framework.State.known():
		return "unknown state of its framework " + string(a.Framework.State)
	case validateDriverID(a.ID) != "":
		return validateDriverID(a.ID)
	case a.Seq == 0 || a.Seq >= s.nextAppSeq:
		return "its sequence number is out of range"
	case a.NextEnd == 0 || a.MaxAgentFailures < 0 || !validTime(a.ExcludeMs) || !validTime(a.Options.GetMaxBackoffMs()):
		return "one of its counters or timeouts is missing or out of range"
	case !validTime(a.FailoverTimeoutMs) || !validTime(a.HeardMs) || a.Hosted() != (a.Heard > 0):
		return "the heartbeat count or timeout of its driver is missing or out of range"
	}
	for i, x := range a.Exclusions {
		if at, found := findExclusion(a.Exclusions, x.AgentId, x.Host); !found || at != i {
			return "exclusions are out of order"
		}
	}
	for i, g := range a.Agents {
		if at, found := findAgent(a.Agents, g.Id); !found || at != i {
			return "agents are out of order"
		}
	}
	if reason := validateAgentExecutors(a); reason != "" {
		return reason
	}
	return validateTotals(a.Totals, a.Hosts, a.ExcludedHosts)
}

// validateAgentExecutors returns what is wrong with the Mesos executors of an application in a snapshot, or "" if they
// are valid.
func validateAgentExecutors(a *App) string {
	for i, x := range a.AgentExecutors {
		switch at, found := findAgentExecutor(a.AgentExecutors, x.AgentId); {
		case !found || at != i:
			return "its executors are out of order"
		case x.First >= a.NextNumber || !finite(x.Cpus):
			return "an executor of it has a first task that is still to come, or cpus that are no number"
		}
	}
	return ""
}

// validateExecutorRecord returns why an executor in a snapshot is invalid or inconsistent with its application, or
// "" if it is valid. Applications are restored before executors.
func (t *trees) validateExecutorRecord(e *Executor) string {
	a, found := t.apps.Get(e.AppID)
	switch {
	case !found:
		return "its application is missing"
	case e.Number >= a.NextNumber || !finite(e.CPUs):
		return "its ID has not been assigned yet, or its CPU count is not a finite number"
	case e.State.Terminal() && (e.EndSeq == 0 || e.EndSeq >= a.NextEnd):
		return "it has ended, but its position among the ended executors is out of range"
	}
	if x := a.OnAgent(e.AgentID); a.FineGrained && !e.State.Terminal() && (x == nil || x.First != e.First) {
		return "the executor that it runs on is missing"
	}
	switch e.State {
	case ExecutorLaunching, ExecutorStarting, ExecutorRunning, ExecutorDraining:
	case ExecutorFinished, ExecutorFailed, ExecutorKilled, ExecutorLost:
	default:
		return "unknown state " + string(e.State)
	}
	return ""
}

// runSpecs maps the name of a schedule to the Spec of its latest run so far, while a snapshot is written or read.
// Consecutive runs with the same Spec share it, both in the snapshot and in memory.
type runSpecs map[string][]byte

// share returns the schedule's previous spec and true if that is equal to spec. Otherwise, it remembers and returns
// spec. schedule is empty for a driver that is not a run, which shares nothing.
func (r runSpecs) share(schedule string, spec []byte) (shared []byte, same bool) {
	if previous, found := r[schedule]; found && bytes.Equal(previous, spec) {
		return previous, true
	}
	if schedule != "" {
		r[schedule] = spec
	}
	return spec, false
}

// record returns the record of a driver, without its Spec if the previous run of its schedule has the same. The format
// depends on the command set, because every member must be able to read it: set 7 marks such a record by its kind,
// later sets by SameSpec, and earlier ones always include the Spec.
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
		p.Spec = spec
		if !found {
			return nil
		}
	}
	p.Spec, _ = r.share(p.Schedule, p.Spec)
	return driverFromPB(p)
}

// recordWriter writes length-prefixed messages and stops at the first error. It reuses one buffer, because a
// large state would otherwise produce as much garbage as its own size.
type recordWriter struct {
	w   io.Writer
	buf []byte
	err error
}

// put writes m and reports whether all writes so far have succeeded, so that a visitor can return its result to stop a scan.
func (r *recordWriter) put(m proto.Message) bool {
	if r.err == nil {
		r.buf, r.err = (proto.MarshalOptions{Deterministic: true}).MarshalAppend(r.buf[:0], m)
	}
	if r.err == nil {
		_, r.err = r.w.Write(binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen64), uint64(len(r.buf))))
	}
	if r.err == nil {
		_, r.err = r.w.Write(r.buf)
	}
	return r.err == nil
}

// castagnoli is the table for CRC-32C. A snapshot ends with that checksum of all bytes before it, because protobuf
// alone doesn't detect a changed digit.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksumWriter counts the bytes written to w, and computes their checksum.
type checksumWriter struct {
	w   io.Writer
	n   int64
	crc uint32
}

func (s *checksumWriter) Write(p []byte) (int, error) {
	n, err := s.w.Write(p)
	s.n += int64(n)
	s.crc = crc32.Update(s.crc, castagnoli, p[:n])
	return n, err
}

// checksumReader computes the checksum of the bytes read from r. It wraps the buffer rather than the source, so that
// bytes that were only read ahead are not included.
type checksumReader struct {
	r       *bufio.Reader
	crc     uint32
	scratch [1]byte // so that ReadByte doesn't allocate
}

func (s *checksumReader) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	s.crc = crc32.Update(s.crc, castagnoli, p[:n])
	return n, err
}

func (s *checksumReader) ReadByte() (byte, error) {
	b, err := s.r.ReadByte()
	if err == nil {
		s.scratch[0] = b
		s.crc = crc32.Update(s.crc, castagnoli, s.scratch[:])
	}
	return b, err
}

// readTrailer reads the rest of the snapshot, and reports whether that is exactly the checksum of what was read before.
func (s *checksumReader) readTrailer() bool {
	want := s.crc
	var sum [4]byte
	if _, err := io.ReadFull(s.r, sum[:]); err != nil || binary.BigEndian.Uint32(sum[:]) != want {
		return false
	}
	_, err := s.r.ReadByte()
	return err == io.EOF
}
