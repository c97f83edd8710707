package testutil

import (
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
)

// This file sets every field of a record by reflection, so that a test of code that copies
// records field by field also covers the fields that are added later.
//
// Fields are named by their path, such as "Attempts.Last.Message". In a list of exceptions,
// which is separated by spaces, a path also stands for everything below it.

// FillT is the part of testing.TB that the checks of fields need.
type FillT interface {
	Helper()
	Errorf(format string, args ...any)
}

// Filled returns a record in which no field is zero, including the unexported ones. Numbers and
// strings are all different, and the same on every call. Maps and slices other than []byte have one element.
func Filled[R any]() *R {
	r, n := new(R), 0
	walk(reflect.ValueOf(r), "", true, func(_ string, v reflect.Value) {
		n++
		set(v, n)
	})
	return r
}

// ReadsEveryField checks that the result of convert depends on every field of a record, and on none of the exceptions. Each
// call to record must return an equal record that shares no memory with the others.
func ReadsEveryField[R, Out any](t FillT, record func() *R, convert func(*R) Out, except string) {
	t.Helper()
	base := convert(record())
	var ignored []string
	forEachVariant(record, func(path string, r *R) {
		if equal(base, convert(r)) {
			ignored = append(ignored, path)
		}
	})
	report(t, reflect.TypeFor[R](), "ignored", ignored, except)
}

// WritesEveryField checks that no field of a result is zero, other than the exceptions.
func WritesEveryField[R any](t FillT, result *R, except string) {
	t.Helper()
	var unset []string
	walk(reflect.ValueOf(result), "", false, func(path string, v reflect.Value) {
		if kind := v.Kind(); v.IsZero() || ((kind == reflect.Slice || kind == reflect.Map) && v.Len() == 0) {
			unset = append(unset, path)
		}
	})
	report(t, reflect.TypeFor[R](), "not set", unset, except)
}

// KeepsEveryField checks that every field of a record survives being stored and loaded, other than the
// exceptions. It also changes one field at a time, which reveals Booleans that are mixed up.
func KeepsEveryField[R any](t FillT, storeAndLoad func(*R) *R, except string) {
	t.Helper()
	var lost []string
	recordLost := func(want, got *R) {
		have := leafValues(got)
		for path, v := range leafValues(want) {
			if !reflect.DeepEqual(v, have[path]) {
				lost = append(lost, path)
			}
		}
	}
	recordLost(Filled[R](), storeAndLoad(Filled[R]()))
	forEachVariant(Filled[R], func(_ string, r *R) { recordLost(r, storeAndLoad(r)) })
	slices.Sort(lost)
	report(t, reflect.TypeFor[R](), "lost", slices.Compact(lost), except)
}

// report fails the test if any of the paths is not covered by an exception. It also fails the test for an exception
// that covers no path, so that the list cannot go stale.
func report(t FillT, record reflect.Type, problem string, paths []string, except string) {
	t.Helper()
	for _, exception := range strings.Fields(except) {
		before := len(paths)
		paths = slices.DeleteFunc(paths, func(p string) bool { return p == exception || strings.HasPrefix(p, exception+".") })
		if len(paths) == before {
			t.Errorf("%s: %s no longer needs to be an exception", record, exception)
		}
	}
	if len(paths) > 0 {
		t.Errorf("fields of %s: %s: %s", record, problem, strings.Join(paths, " "))
	}
}

// forEachVariant calls visit once for each field, with a record in which only that field is changed.
func forEachVariant[R any](record func() *R, visit func(path string, r *R)) {
	var paths []string
	walk(reflect.ValueOf(record()), "", false, func(path string, _ reflect.Value) { paths = append(paths, path) })
	for _, changed := range paths {
		r := record()
		walk(reflect.ValueOf(r), "", false, func(path string, v reflect.Value) {
			if path == changed {
				change(v)
			}
		})
		visit(changed, r)
	}
}

// leafValues returns the values of a record's leaf fields by path. A path that leads through a slice has a value for each
// element.
func leafValues(record any) map[string][]any {
	all := map[string][]any{}
	walk(reflect.ValueOf(record), "", false, func(path string, v reflect.Value) { all[path] = append(all[path], v.Interface()) })
	return all
}

// equal reports whether a and b have equal leaf fields. Unlike reflect.DeepEqual, it ignores the internal state of
// protobuf messages.
func equal[R any](a, b R) bool { return reflect.DeepEqual(leafValues(&a), leafValues(&b)) }

// walk calls visit for each leaf field that is reachable from v. Nil pointers and empty slices count as leaves, unless
// grow is set, in which case walk gives them an element and descends into it. Unexported fields are passed as settable
// values, except those of protobuf messages, which are skipped.
func walk(v reflect.Value, path string, grow bool, visit func(string, reflect.Value)) {
	isList := v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8
	switch {
	case grow && v.Kind() == reflect.Pointer && v.IsNil():
		v.Set(reflect.New(v.Type().Elem()))
	case grow && isList:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	}
	switch {
	case v.Kind() == reflect.Pointer && !v.IsNil():
		walk(v.Elem(), path, grow, visit)
	case isList && v.Len() > 0:
		for i := range v.Len() {
			walk(v.Index(i), path, grow, visit)
		}
	case v.Kind() == reflect.Struct && v.Type() != reflect.TypeFor[time.Time]():
		_, generated := v.Addr().Interface().(proto.Message)
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() || !generated {
				writable := reflect.NewAt(f.Type, v.Field(i).Addr().UnsafePointer()).Elem()
				walk(writable, strings.TrimPrefix(path+"."+f.Name, "."), grow, visit)
			}
		}
	default:
		visit(path, v)
	}
}

// idSize is the length of byte slices, so that they can be request IDs.
const idSize = 16

// set gives v a value that is derived from n, and is not zero.
func set(v reflect.Value, n int) {
	switch kind := v.Kind(); {
	case kind == reflect.Bool:
		v.SetBool(true)
	case kind == reflect.String:
		v.SetString("text" + strconv.Itoa(n))
	case v.CanInt(), v.CanUint(), v.CanFloat():
		v.Set(reflect.ValueOf(n).Convert(v.Type()))
	case kind == reflect.Slice:
		v.SetBytes(make([]byte, idSize))
		set(v.Index(0), n)
	case kind == reflect.Array:
		set(v.Index(0), n)
	case kind == reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		set(key, n)
		set(value, n)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(int64(n), 0).UTC()))
	default:
		panic("cannot fill a " + v.Type().String())
	}
}

// change gives v a value that differs from the one that Filled assigns.
func change(v reflect.Value) {
	if v.Kind() == reflect.Bool {
		v.SetBool(!v.Bool())
		return
	}
	const unused = 1001 // no record has this many fields
	set(v, unused)
}
