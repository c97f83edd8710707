package zkmigrate

import (
	"errors"
	"fmt"
	"strings"
)

// decoder decodes the objects of one node. Its methods, and those of its objects, return no errors. Instead, it keeps the
// first one, so that a decoding function reads like the class that it decodes.
type decoder struct{ err error }

// object is a Java object of a class with known fields. A field that is missing or has the wrong type fails dec.
type object struct {
	*JavaObject
	dec *decoder
}

// object returns v as an object of the given class, or fails dec if it is not one.
func (dec *decoder) object(v JavaValue, class string) object {
	o, isObject := v.(*JavaObject)
	if dec.err == nil && (!isObject || o.Class.Name != class) {
		dec.err = fmt.Errorf("expected an object of %s, found %s", class, JavaClassName(v))
	}
	if dec.err != nil {
		o = nil
	}
	return object{o, dec}
}

// get returns the value of the first of these fields that the class has. Some fields have different names in different
// releases.
func (o object) get(names ...string) JavaValue {
	for _, name := range names {
		if v, found := o.Field(name); found {
			return v
		}
	}
	o.fail("", errors.New("there is no field "+strings.Join(names, " or ")))
	return nil
}

// fail records err, if it is the first error. field may be empty.
func (o object) fail(field string, err error) {
	if o.dec.err != nil || err == nil {
		return
	}
	if field != "" {
		err = fmt.Errorf("field %s: %w", field, err)
	}
	o.dec.err = err
}

// date returns a java.util.Date field in Unix milliseconds.
func (o object) date(name string) int64 {
	t, err := javaTime(o.get(name))
	o.fail(name, err)
	return t.UnixMilli()
}

func (o object) stringSlice(name string) []string {
	out, err := JavaStrings(o.get(name))
	o.fail(name, err)
	return out
}

func (o object) stringMap(names ...string) map[string]string {
	out, err := JavaStringMap(o.get(names...))
	o.fail(names[0], err)
	return out
}

// message returns the encoded protobuf message in a field.
func (o object) message(class string, names ...string) []byte {
	out, err := javaProtobufBytes(o.get(names...), class)
	o.fail(names[0], err)
	return out
}

// option returns the value in a scala.Option field, or nil for None.
func (o object) option(name string) JavaValue {
	v, _, err := scalaOption(o.get(name))
	o.fail(name, err)
	return v
}

// field returns the value of a field that has a primitive type or is a string.
func field[T any](o object, names ...string) T {
	v := o.get(names...)
	out, ok := v.(T)
	if !ok {
		o.fail(names[0], fmt.Errorf("its type is %s", JavaClassName(v)))
	}
	return out
}
