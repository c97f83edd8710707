package roundtrip

import (
	"encoding/json"
	"maps"
	"slices"
	"testing"
	"time"
)

// readAs returns the error of a release with the type New that reads what another one has stored.
func readAs[New, Old any](old Old) error {
	data, notes, err := codecFor[Old](1).EncodeState(&old)
	if err == nil {
		_, err = codecFor[New](1).Decode(data, notes)
	}
	return err
}

// indexed decodes itself to build a cache.
type indexed struct{ Names []string }

func (i *indexed) UnmarshalJSON(b []byte) error {
	type plain indexed
	return json.Unmarshal(b, (*plain)(i))
}

// renamed decodes itself to read an old name.
type renamed struct{ Names []string }

func (r *renamed) UnmarshalJSON(b []byte) error {
	var both struct{ V, Names []string }
	err := json.Unmarshal(b, &both)
	r.Names = append(both.V, both.Names...)
	return err
}

// phase knows only one name, and takes all others for zero.
type phase bool

func (p phase) MarshalText() ([]byte, error) {
	return []byte(map[phase]string{false: "none", true: "running"}[p]), nil
}

func (p *phase) UnmarshalText(b []byte) error {
	*p = string(b) == "running" || string(b) == "RUNNING"
	return nil
}

// wrapped decodes itself, as types do that fill in defaults.
type wrapped[T any] with[T]

func (w *wrapped[T]) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, (*with[T])(w)) }

// unordered is a set that encodes itself in the order of a map.
type unordered map[int]bool

func (u unordered) MarshalJSON() ([]byte, error) { return json.Marshal(slices.Collect(maps.Keys(u))) }

func (u *unordered) UnmarshalJSON(b []byte) error {
	var all []int
	err := json.Unmarshal(b, &all)
	*u = unordered{}
	for _, n := range all {
		(*u)[n] = true
	}
	return err
}

type timeout struct {
	D time.Duration `json:"-"`
}

func (t timeout) MarshalText() ([]byte, error) { return []byte(t.D.String()), nil }

func (t *timeout) UnmarshalText(b []byte) (err error) {
	t.D, err = time.ParseDuration(string(b))
	return err
}

func TestSharingSurvivesChangesThatKeepTheJSON(t *testing.T) {
	type old struct{ Index, A, B, Next *job }
	type inner struct{ A, B *job }
	type now struct {
		Index Dropped
		inner
		Next *job
	}
	shared := &job{Next: &job{}}
	data, notes, err := codecFor[old](1).EncodeState(&old{shared, shared, shared, shared.Next})
	if err != nil {
		t.Fatal(err)
	}
	if r, err := decodeAs[now](1, data, notes); err != nil || r.A != r.B || r.A.Next != r.Next {
		t.Errorf("decoded %+v (%v), want A and B to be one pointer, and likewise both Next", r, err)
	}
}

func TestAReaderNoticesEveryLostValue(t *testing.T) {
	type none struct{}
	type omits struct {
		V job `json:",omitzero"`
	}
	type lower struct {
		Value int `json:"v"`
	}
	type both struct{ A, B *job }
	shared := &job{}
	for name, c := range map[string]struct {
		got  error
		want string
	}{
		"unknown field":                   {readAs[none](with[int]{1}), "V has a value"},
		"unknown zero":                    {readAs[none](with[int]{}), ""},
		"unknown zero struct":             {readAs[none](with[job]{}), ""},
		"unknown zero time":               {readAs[none](with[time.Time]{}), ""},
		"unknown zero array":              {readAs[none](with[[2]int]{}), ""},
		"unknown zero name":               {readAs[none](with[phase]{}), ""},
		"unknown variant":                 {readAs[none](with[*none]{&none{}}), "V has a value"},
		"unknown set":                     {readAs[none](with[map[string]none]{map[string]none{"a": {}}}), "V has a value"},
		"pointer to false":                {readAs[none](with[*bool]{new(false)}), "V has a value"},
		"nested":                          {readAs[map[string][]none](map[string][]job{"a": {{}, {Name: "x"}}}), "a[1].Name has a value"},
		"other type":                      {readAs[with[string]](with[int]{1}), "V has a value that does not fit"},
		"other type, but zero":            {readAs[with[string]](with[int]{}), ""},
		"map becomes list":                {readAs[with[[]string]](with[map[string]int]{map[string]int{"a": 0}}), "V has a value that does not fit"},
		"other type of key":               {readAs[map[int]int](map[string]int{"a": 0}), "a has a key"},
		"text as bytes":                   {readAs[with[[]byte]](with[string]{"paid"}), "V has changed between"},
		"bytes as text":                   {readAs[with[[]string]](with[[][]byte]{[][]byte{{1}}}), "V has changed between"},
		"wider":                           {readAs[with[float64]](with[int8]{7}), ""},
		"narrower":                        {readAs[with[int8]](with[int]{300}), "V has a value that does not fit"},
		"rounded":                         {readAs[with[float32]](with[float64]{1.0000000001}), "V has a value that does not fit"},
		"rounded in any":                  {readAs[with[any]](with[int64]{1<<60 + 1}), "V has a value that does not fit"},
		"shorter array":                   {readAs[[1]int]([2]int{1, 2}), "[1] is beyond"},
		"now omitted":                     {readAs[omits](with[job]{}), ""},
		"other case":                      {readAs[lower](with[int]{1}), ""},
		"dropped":                         {readAs[with[Dropped]](with[job]{job{Name: "a"}}), ""},
		"dropped reference":               {readAs[struct{ A, B Dropped }](both{shared, shared}), ""},
		"own decoder loses it":            {readAs[indexed](with[[]string]{[]string{"a"}}), "V has a value"},
		"own decoder, bad type":           {readAs[indexed](struct{ Names int }{1}), "Names has a value"},
		"loss below own decoder":          {readAs[wrapped[[]none]](with[[]job]{[]job{{Name: "a"}}}), "V[0].Name has a value"},
		"rounded by own decoder":          {readAs[wrapped[float64]](with[int64]{1<<53 + 1}), "V has a value that does not fit"},
		"set in another order":            {readAs[with[unordered]](with[[]int]{[]int{9, 3, 7, 1, 5, 2, 8, 4, 6, 0}}), ""},
		"field that only a method writes": {readAs[none](with[timeout]{timeout{time.Hour}}), "V has a value"},
		"own decoder reads it":            {readAs[renamed](with[[]string]{[]string{"a"}}), ""},
		"name that is converted":          {readAs[with[phase]](with[string]{"RUNNING"}), ""},
		"name that is unknown":            {readAs[with[phase]](with[string]{"paused"}), "V has a value that does not fit"},
	} {
		wantError(t, name, c.got, c.want)
	}
}
