package schema

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// Reader reads the data of other releases as one of the program's types. It is safe for concurrent use.
type Reader struct {
	own   *Type
	kind  string
	warn  func(Finding)
	plans sync.Map // *Type → *choice
}

// NewReader returns the reader for a type, which may belong to a kind of command. warn gets the conversions that it skips.
func NewReader(t reflect.Type, kind string, conversions []Conversion, warn func(Finding)) *Reader {
	return &Reader{own: newDescriber(conversions).describe(t).Type, kind: kind, warn: warn}
}

func (r *Reader) planFor(stored *Type) *choice {
	plan, known := r.plans.Load(stored)
	if !known {
		plan, known = r.plans.LoadOrStore(stored, newPlan(stored, r.own, r.kind))
	}
	if !known {
		for _, f := range check(plan.(*choice)).findings {
			if f.onlyWarns {
				r.warn(f)
			}
		}
	}
	return plan.(*choice)
}

// Read returns a pointer to the value that valid JSON of the stored type stands for. It fails if a value would be lost.
func (r *Reader) Read(stored *Type, data []byte, notes roundtrip.Notes) (value any, first error) {
	plan := r.planFor(stored)
	if len(notes.Empty) > 0 && plan.best().mayReorder() {
		notes = locateEmpty(stored, bytes.TrimSpace(data), notes)
	}
	for _, n := range plan.candidates {
		value, err := new(decoder).root(plan, n, data, notes)
		if err == nil {
			return value, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

// ReadResult is like Read, but lets a value go unless a field is also left unset. The value may then belong in that field.
func (r *Reader) ReadResult(stored *Type, data []byte) (any, error) {
	value, loss := r.Read(stored, data, roundtrip.Notes{})
	if loss == nil {
		return value, nil
	}
	plan, d := r.planFor(stored), decoder{lenient: true}
	value, err := d.root(plan, plan.best(), data, roundtrip.Notes{})
	if err == nil && d.unset != nil {
		err = fmt.Errorf("%w, and it has none for %s", loss, d.unset.Name)
	}
	return value, err
}

// HasSameLayout reports whether a stored type has the structure of the reader's.
func (r *Reader) HasSameLayout(stored *Type) bool { return stored.layout() == r.own.layout() }
