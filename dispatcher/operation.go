package dispatcher

import (
	"context"
	"reflect"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// Operation is a change for Service.Perform. Exactly one of its fields is set.
//
// Later releases add fields, to Operation and to the structs in it, instead of adding methods to Service. The zero
// value of a new field keeps the earlier behaviour, and Service.Supports tells whether a field is known.
type Operation struct {
	Backfill   *Backfill
	Retirement *Retirement
	NamedRun   *NamedRun
	// QuotaPreview checks a change of a quota without making it. The receipt has the View that would result.
	QuotaPreview *api.QuotaChange
}

// Backfill requests a run of a schedule for each of the times, in order and as the overlap rule allows. The receipt has
// the ID of the first run's driver, or "" if that run has to wait.
type Backfill struct {
	Schedule string // the schedule's name
	Times    []time.Time
	// IgnorePause keeps a pause of the schedule from holding the backfill. If a backfill is already in progress, this
	// applies to its remaining times as well.
	IgnorePause bool
	// Period means that Times are all the times that the schedule's current expression has in some period. Their runs
	// get the variables of that expression and time zone, even if they ran before with another, so that they cover the
	// period without a gap. Until every member has command set 9, times that ran before keep their variables instead.
	Period bool
}

// Retirement retires the cluster after its framework was handed back to another dispatcher; see fsm.Framework.
type Retirement struct {
	// Undo reinstates the cluster instead.
	Undo bool
	// Force retires the cluster even if it is connected to Mesos.
	Force bool
}

// Perform carries out an operation. The operation's type says what the receipt contains. Unless exactly one field of op
// is set, the error is a *fsm.RefusedError with CodeMalformed.
func (s *Service) Perform(ctx context.Context, op Operation, req Request) (Receipt, error) {
	switch {
	case op.fieldsSet() != 1: // refused below
	case op.Backfill != nil:
		id, err := s.backfill(ctx, *op.Backfill, req)
		return Receipt{DriverID: id}, err
	case op.NamedRun != nil:
		return s.submitRun(ctx, *op.NamedRun, req)
	case op.QuotaPreview != nil:
		v, err := s.previewQuota(ctx, *op.QuotaPreview, req)
		return Receipt{View: v}, err
	case op.Retirement != nil:
		return Receipt{}, s.retire(ctx, *op.Retirement)
	}
	return Receipt{}, &fsm.RefusedError{Code: fsm.CodeMalformed, Message: "exactly one field of an Operation must be set"}
}

// Supports reports whether Perform knows a field of Operation, such as "Backfill" or "Backfill.Period".
func (s *Service) Supports(field string) bool {
	t := reflect.TypeFor[Operation]()
	for name := range strings.SplitSeq(field, ".") {
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		if t.Kind() != reflect.Struct {
			return false
		}
		f, found := t.FieldByName(name)
		if !found {
			return false
		}
		t = f.Type
	}
	return true
}

// fieldsSet returns the number of op's fields that are set. It uses reflection, so that a new field cannot be
// overlooked.
func (op Operation) fieldsSet() (n int) {
	for _, value := range reflect.ValueOf(op).Fields() {
		if !value.IsZero() {
			n++
		}
	}
	return n
}
