package testutil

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
	KeepsEveryField(&got, func(r *record) *record { return r }, "")
	KeepsEveryField(&got, forgetful, "Parts")
	KeepsEveryField(&got, forgetful, "Name")
	KeepsEveryField(&got, func(r *record) *record { return &record{r.Name, r.Paused, r.Up, r.Parts} }, "")
	ReadsEveryField(&got, Filled[record], forgetful, "")
	WritesEveryField(&got, forgetful(Filled[record]()), "")
	want := complaints{
		"testutil.record: Name no longer needs to be an exception",
		"fields of testutil.record: lost: Parts.size",
		"fields of testutil.record: lost: Paused Up",
		"fields of testutil.record: ignored: Parts.size",
		"fields of testutil.record: not set: Parts",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}
