package fill

import (
	"fmt"
	"slices"
	"testing"
)

type complaints []string

func (*complaints) Helper() {}

func (c *complaints) Errorf(format string, args ...any) {
	*c = append(*c, fmt.Sprintf(format, args...))
}

type record struct {
	Name       string
	Up, Paused bool
	Parts      []*struct{ size int }
}

func TestLostIgnoredAndUnsetFieldsAreReported(t *testing.T) {
	forgetful := func(r *record) *record { return &record{Name: r.Name, Up: r.Up, Paused: r.Paused} }
	var got complaints
	RoundTrip(&got, func(r *record) *record { return r }, "")
	RoundTrip(&got, forgetful, "Parts")
	RoundTrip(&got, forgetful, "Name")
	RoundTrip(&got, func(r *record) *record { return &record{r.Name, r.Paused, r.Up, r.Parts} }, "")
	Reads(&got, New[record], forgetful, "")
	Written(&got, forgetful(New[record]()), "")
	want := complaints{
		"fill.record: Name no longer needs to be an exception",
		"fields of fill.record: lost: Parts.size",
		"fields of fill.record: lost: Paused Up",
		"fields of fill.record: ignored: Parts.size",
		"fields of fill.record: not set: Parts",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}
