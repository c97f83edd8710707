package sparkconf

import (
	"fmt"
	"time"
)

// Reader reads properties from Conf and collects the errors, so that a user can fix all of them at once. The values
// that it returns are only valid if Errors is empty in the end. A Reader is not safe for concurrent use.
type Reader struct {
	Conf   Conf
	Errors []error
}

// Note records err, unless it is nil.
func (r *Reader) Note(err error) {
	if err != nil {
		r.Errors = append(r.Errors, err)
	}
}

// Bool reads a boolean.
func (r *Reader) Bool(p *Property[bool]) bool { return read(r, p, p.def) }

// Double reads a number.
func (r *Reader) Double(p *Property[float64]) float64 { return read(r, p, p.def) }

// Time reads a duration.
func (r *Reader) Time(p *Property[time.Duration]) time.Duration { return read(r, p, p.def) }

// TimeOr is like Time, for a default that depends on other settings.
func (r *Reader) TimeOr(p *Property[time.Duration], def time.Duration) time.Duration {
	return read(r, p, def)
}

// Int reads a whole number. If the property is set, its value must be in the key's Range.
func (r *Reader) Int(p *Property[int64]) int64 {
	low, high := p.Range()
	return r.NamedInt(p.Name, p.def, low, high)
}

// NamedInt is like Int for a property that has no key of its own, such as a member of a Family. If it is set, its value
// must be from low to high.
func (r *Reader) NamedInt(name string, def, low, high int64) int64 {
	n, err := r.Conf.Int(name, def)
	if value, isSet := r.Conf.Lookup(name); isSet && err == nil && (n < low || n > high) {
		err = &ValueError{
			Key: name, Value: value, Allowed: fmt.Sprintf("%s from %d to %d", AllowedInt, low, high), OutOfRange: true,
		}
	}
	r.Note(err)
	return n
}

// Choice reads a text that must be one of the key's Choices.
func (r *Reader) Choice(p *Text) string {
	value := p.Get(r.Conf)
	if err := p.Check(p.Name, value); err != nil {
		r.Note(err)
		return p.Default
	}
	return value
}

// read returns the value of p, or def if it is not set, and records the error in r.
func read[T any](r *Reader, p *Property[T], def T) T {
	v, err := p.GetOr(r.Conf, def)
	r.Note(err)
	return v
}
