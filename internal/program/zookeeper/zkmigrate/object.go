package zkmigrate

import (
	"errors"
	"fmt"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/zookeeper/javaser"
)

// object is a Java object of a class with known fields. Its accessors return no errors. Instead, the first field that
// is missing or has the wrong type sets *err, which all objects of one node share. This lets a decoding function read
// like the class that it decodes.
type object struct {
	*javaser.Object
	err *error
}

// objectOf returns v as an object of the given class, or sets *err if it is not one.
func objectOf(v javaser.Value, class string, err *error) object {
	o, isObject := v.(*javaser.Object)
	if *err == nil && (!isObject || o.Class.Name != class) {
		*err = fmt.Errorf("expected an object of %s, found %s", class, javaser.ClassName(v))
	}
	if *err != nil {
		o = nil
	}
	return object{o, err}
}

// get returns the value of the first of these fields that the class has. Some fields have different names in different
// releases.
func (o object) get(names ...string) javaser.Value {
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
	if *o.err != nil || err == nil {
		return
	}
	if field != "" {
		err = fmt.Errorf("field %s: %w", field, err)
	}
	*o.err = err
}

// date returns a java.util.Date field in Unix milliseconds.
func (o object) date(name string) int64 {
	t, err := javaser.Time(o.get(name))
	o.fail(name, err)
	return t.UnixMilli()
}

func (o object) stringSlice(name string) []string {
	out, err := javaser.StringSlice(o.get(name))
	o.fail(name, err)
	return out
}

func (o object) stringMap(names ...string) map[string]string {
	out, err := javaser.StringMap(o.get(names...))
	o.fail(names[0], err)
	return out
}

// message returns the encoded protobuf message in a field.
func (o object) message(class string, names ...string) []byte {
	out, err := javaser.ProtobufBytes(o.get(names...), class)
	o.fail(names[0], err)
	return out
}

// option returns the value in a scala.Option field, or nil for None.
func (o object) option(name string) javaser.Value {
	v, _, err := javaser.Option(o.get(name))
	o.fail(name, err)
	return v
}

// field returns the value of a field that has a primitive type or is a string.
func field[T any](o object, names ...string) T {
	v := o.get(names...)
	out, ok := v.(T)
	if !ok {
		o.fail(names[0], fmt.Errorf("its type is %s", javaser.ClassName(v)))
	}
	return out
}
