package outbox

import (
	"encoding"
	"encoding/json"
	"reflect"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// copyOf copies a body as a command would be copied. One that JSON would change holds up snapshots, so it must still be delivered.
func copyOf[M any](body M) M {
	copied, err := roundtrip.CodecFor(reflect.TypeFor[M]()).Copy(&body)
	if err != nil {
		copies{}.detach(reflect.ValueOf(&body).Elem())
		return body
	}
	return *copied.(*M)
}

// copies has what was copied so far, because a body may contain a cycle.
type copies map[reference]reflect.Value

type reference struct {
	typ     reflect.Type
	address uintptr
	length  int
}

// detach replaces all that the exported parts of v refer to with copies.
func (c copies) detach(v reflect.Value) {
	switch anymap.KindOf(v) {
	case reflect.Struct:
		if copyThroughJSON(v) {
			return
		}
		for _, field := range v.Fields() {
			c.detach(field)
		}
	case reflect.Array:
		for _, element := range v.Seq2() {
			c.detach(element)
		}
	case reflect.Interface:
		if v.CanSet() && !v.IsNil() {
			v.Set(c.of(v.Elem()))
		}
	case reflect.Pointer, reflect.Slice, reflect.Map:
		if v.CanSet() && !anymap.IsNil(v) {
			v.Set(c.ofReference(v))
		}
	}
}

// copyThroughJSON reaches the unexported parts of a struct such as big.Int.
func copyThroughJSON(v reflect.Value) (ok bool) {
	if !v.CanSet() {
		return false
	}
	switch original := v.Addr().Interface().(type) {
	case json.Marshaler, encoding.TextMarshaler:
		if copied, err := roundtrip.CodecFor(v.Type()).Copy(original); err == nil {
			v.Set(reflect.ValueOf(copied).Elem())
			return true
		}
	}
	return false
}

func (c copies) of(v reflect.Value) reflect.Value {
	copied := reflect.New(v.Type()).Elem()
	copied.Set(v)
	c.detach(copied)
	return copied
}

func (c copies) ofReference(v reflect.Value) reflect.Value {
	r := reference{typ: v.Type(), address: anymap.Pointer(v)}
	if v.Kind() == reflect.Slice {
		r.length = v.Len()
	}
	if copied, ok := c[r]; ok {
		return copied
	}
	copied := reflect.New(v.Type()).Elem()
	c[r] = copied
	switch v.Kind() {
	case reflect.Pointer:
		copied.Set(reflect.New(v.Type().Elem()))
		copied.Elem().Set(c.of(v.Elem()))
	case reflect.Slice:
		copied.Set(reflect.MakeSlice(v.Type(), v.Len(), v.Len()))
		for i := range v.Len() {
			copied.Index(i).Set(c.of(v.Index(i)))
		}
	default:
		anymap.Make(copied)
		for key, value := range anymap.All(v) {
			anymap.Set(copied, key, c.of(value))
		}
	}
	return copied
}
