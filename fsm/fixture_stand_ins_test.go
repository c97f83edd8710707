package fsm

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// With command sets 8 to 12, releases wrapped a large schedule or quota in a stand-in, which is a harmless record of the same kind.
// The checksums of the recorded logs cover those bytes, so this file writes them too.

const maxTextWithoutStandIn = 4 << 10

// writeAsRecorded writes the header and the records of a state, as the release of its command set did.
func writeAsRecorded(w io.Writer, v *View) error {
	if v.scalars.set < 8 || v.scalars.set > 12 || (!v.HasSchedules() && !v.HasQuotas()) {
		return v.write(w)
	}
	var plain bytes.Buffer
	if err := v.write(&plain); err != nil {
		return err
	}
	in, out := bufio.NewReader(&plain), recordWriter{w: w}
	wrapper := standIns{v: v}
	limits, header := protodelim.UnmarshalOptions{MaxSize: maxRecord}, new(fsmpb.Header)
	err := limits.UnmarshalFrom(in, header)
	out.put(header)
	for err == nil {
		rec := new(fsmpb.Record)
		if err = limits.UnmarshalFrom(in, rec); err == nil {
			out.put(wrapper.wrap(rec))
		}
	}
	if errors.Is(err, io.EOF) {
		return out.err
	}
	return err
}

// standIns wraps the records of one snapshot.
type standIns struct {
	v          *View
	lastNumber int // the number in the last name that unusedName has tried
}

func (p *standIns) wrap(rec *fsmpb.Record) *fsmpb.Record {
	if s := rec.GetSchedule(); s != nil {
		if strings.Contains(s.Name+"-", retrySuffix) || len(s.Cron)+len(s.Timezone)+len(s.User)+len(s.Note) > maxTextWithoutStandIn {
			standIn := &fsmpb.Schedule{
				Name: p.unusedName(), Cron: "@yearly", Overlap: schedule.OverlapForbid, Keep: 1, Paused: true, Driver: &fsmpb.SubmitDriver{},
			}
			return &fsmpb.Record{Kind: &fsmpb.Record_Schedule{Schedule: standIn}, Actual: rec}
		}
	}
	if proto.Size(rec.GetQuota()) > maxTextWithoutStandIn {
		return &fsmpb.Record{Kind: &fsmpb.Record_Quota{Quota: &Quota{Queue: p.unusedName()}}, Actual: rec}
	}
	return rec
}

func (p *standIns) unusedName() string {
	for {
		p.lastNumber++
		name := "stand-in-" + strconv.Itoa(p.lastNumber)
		if _, taken := p.v.Schedule(name); !taken && p.v.Quota(name, "") == nil {
			return name
		}
	}
}
