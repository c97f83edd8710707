package zkmigrate

import (
	"encoding/binary"
	"fmt"
	"strings"
	"time"
)

// This file converts the serialized forms of Scala's and Java's library classes to Go values. Those forms are not
// specified, and differ between Scala 2.11, 2.12 and 2.13. Many collections are written as a serialization proxy, whose
// writeObject method writes the items. The functions here know the classes that Spark 2.2 to 3.5 uses.

// The names of Scala's classes.
const (
	listProxy = "scala.collection.immutable.List$SerializationProxy"
	listEnd   = "scala.collection.immutable.ListSerializeEnd$"
	proxy213  = "scala.collection.generic.DefaultSerializationProxy" // for any collection since Scala 2.13
	end213    = "scala.collection.generic.SerializeEnd$"
	module213 = "scala.runtime.ModuleSerializationProxy" // for a Scala object, for example None
	mapProxy  = "scala.collection.immutable.HashMap$SerializationProxy"
	smallMap  = "scala.collection.immutable.Map$" // the prefix of EmptyMap$ and of Map1 to Map4
)

// JavaStrings converts a sequence of strings: an array, or a collection that Scala 2.11 to 2.13 creates from one
// (WrappedArray, ArraySeq, List, and any that 2.13 writes as a list of items). Null is an empty sequence. It returns a
// *JavaTypeError for anything else.
func JavaStrings(v JavaValue) ([]string, error) {
	items, err := sequence(v)
	if err != nil {
		return nil, err
	}
	out := make([]string, 0, len(items))
	for _, item := range items {
		s, isText := item.(string)
		if !isText {
			return nil, typeError("a string in "+JavaClassName(v), item)
		}
		out = append(out, s)
	}
	return out, nil
}

// sequence returns the items of any of the sequences that JavaStrings accepts.
func sequence(v JavaValue) ([]JavaValue, error) {
	switch v := v.(type) {
	case nil:
		return nil, nil
	case *JavaArray:
		return v.Items, nil
	case *JavaObject:
		switch scalaClassName(v) {
		case "scala.collection.immutable.Nil$":
			return nil, nil
		case "scala.collection.mutable.WrappedArray$ofRef", "scala.collection.mutable.ArraySeq$ofRef":
			return arrayField(v, "array", wholeArray)
		case "scala.collection.immutable.ArraySeq$ofRef": // 2.13
			return arrayField(v, "unsafeArray", wholeArray)
		case proxy213:
			return proxyItems(v)
		case "scala.collection.mutable.ArraySeq":
			n, _ := v.Field("length")
			length, isInt := n.(int32)
			if !isInt {
				return nil, typeError("the length of an ArraySeq", n)
			}
			return arrayField(v, "array", int(length))
		case listProxy:
			return listItems(v)
		}
	}
	return nil, typeError("a sequence", v)
}

// wholeArray is the length for arrayField that selects all items of the array, as any negative one does.
const wholeArray = -1

// arrayField returns the items of a collection's backing array, which is in the named field. length is the number of
// items in use, or wholeArray.
func arrayField(o *JavaObject, name string, length int) ([]JavaValue, error) {
	field, _ := o.Field(name)
	a, isArray := field.(*JavaArray)
	if !isArray || length > len(a.Items) {
		return nil, typeError("the array of "+o.Class.Name, field)
	}
	if length < 0 {
		return a.Items, nil
	}
	return a.Items[:length], nil
}

// listItems returns the items of a List before Scala 2.13, which are followed by an end marker.
func listItems(o *JavaObject) ([]JavaValue, error) {
	var items []JavaValue
	for _, v := range withoutBlockData(o.Extra(listProxy)) {
		if JavaClassName(v) == listEnd {
			return items, nil
		}
		items = append(items, v)
	}
	return nil, typeError("the end of a List", nil)
}

// proxyItems returns the items of a Scala 2.13 collection. Scala writes their
// number and then the items, or -1, the items and an end marker if it does not
// know the number in advance.
func proxyItems(o *JavaObject) ([]JavaValue, error) {
	extra := o.Extra(proxy213)
	if len(extra) == 0 {
		return nil, typeError("the number of items", nil)
	}
	count, isBlock := extra[0].([]byte)
	if !isBlock || len(count) != 4 {
		return nil, typeError("the number of items", extra[0])
	}
	items := withoutBlockData(extra)
	n := int(int32(binary.BigEndian.Uint32(count)))
	if n < 0 {
		n = len(items) - 1
		if n < 0 || scalaClassName(items[n]) != end213 {
			return nil, typeError("the end of a collection", nil)
		}
		items = items[:n]
	}
	if n != len(items) {
		return nil, &JavaTypeError{Want: fmt.Sprintf("%d items", n), Got: fmt.Sprintf("%d", len(items))}
	}
	return items, nil
}

// scalaClassName is like JavaClassName, but also recognizes a Scala object (a singleton), which Scala 2.13 writes as a
// proxy that names its class.
func scalaClassName(v JavaValue) string {
	if o, isObject := v.(*JavaObject); isObject && o.Class.Name == module213 {
		field, _ := o.Field("moduleClass")
		if class, isClass := field.(*JavaClass); isClass && class != nil {
			return class.Name
		}
	}
	return JavaClassName(v)
}

// withoutBlockData returns the objects in a JavaPart.Extra.
func withoutBlockData(extra []any) []JavaValue {
	var out []JavaValue
	for _, e := range extra {
		if _, isBlock := e.([]byte); !isBlock {
			out = append(out, e)
		}
	}
	return out
}

// JavaStringMap converts a map of strings: one of Scala's immutable maps (Map1 to Map4, HashMap; in 2.13, any map), or
// java.util's HashMap or ConcurrentHashMap. Null is an empty map. It returns a *JavaTypeError for anything else.
func JavaStringMap(v JavaValue) (map[string]string, error) {
	pairs, err := mapPairs(v)
	if err != nil {
		return nil, err
	}
	out := make(map[string]string, len(pairs)/2)
	for i := 0; i+1 < len(pairs); i += 2 {
		key, isText := pairs[i].(string)
		if !isText {
			return nil, typeError("a string as key in "+JavaClassName(v), pairs[i])
		}
		if out[key], isText = pairs[i+1].(string); !isText {
			return nil, typeError("a string as value in "+JavaClassName(v), pairs[i+1])
		}
	}
	return out, nil
}

// mapPairs returns the alternating keys and values of any of the maps that JavaStringMap accepts.
func mapPairs(v JavaValue) ([]JavaValue, error) {
	o, isObject := v.(*JavaObject)
	if !isObject {
		if v == nil {
			return nil, nil
		}
		return nil, typeError("a map", v)
	}
	var pairs []JavaValue
	switch name := scalaClassName(o); name {
	case smallMap + "EmptyMap$":
	case smallMap + "Map1", smallMap + "Map2", smallMap + "Map3", smallMap + "Map4":
		// MapN has the fields key1, value1 and so on up to N. Scala 2.13 may prefix a private field with the name of
		// its class.
		mangled := strings.ReplaceAll(name, ".", "$") + "$$"
		for i := '1'; i <= rune(name[len(name)-1]); i++ {
			for _, part := range []string{"key", "value"} {
				v, found := o.Field(part + string(i))
				if !found {
					v, _ = o.Field(mangled + part + string(i))
				}
				pairs = append(pairs, v)
			}
		}
	case proxy213:
		return tuplePairs(o)
	case mapProxy, "java.util.HashMap":
		pairs = withoutBlockData(o.Extra(name))
	case "java.util.concurrent.ConcurrentHashMap":
		pairs = withoutBlockData(o.Extra(name))
		if n := len(pairs); n >= 2 && pairs[n-1] == nil && pairs[n-2] == nil { // the end marker
			pairs = pairs[:n-2]
		}
	default:
		return nil, typeError("a map", v)
	}
	if len(pairs)%2 != 0 {
		return nil, typeError("pairs in a map", nil)
	}
	return pairs, nil
}

// tuplePairs returns the alternating keys and values of a Scala 2.13 map, which is written as a sequence of tuples.
func tuplePairs(o *JavaObject) ([]JavaValue, error) {
	items, err := proxyItems(o)
	if err != nil {
		return nil, err
	}
	pairs := make([]JavaValue, 0, 2*len(items))
	for _, item := range items {
		t, isObject := item.(*JavaObject)
		if !isObject || t.Class.Name != "scala.Tuple2" {
			return nil, typeError("a pair in a map", item)
		}
		key, _ := t.Field("_1")
		value, _ := t.Field("_2")
		pairs = append(pairs, key, value)
	}
	return pairs, nil
}

// scalaOption returns the value of a scala.Option and whether there is one.
func scalaOption(v JavaValue) (JavaValue, bool, error) {
	switch scalaClassName(v) {
	case "scala.None$":
		return nil, false, nil
	case "scala.Some":
		o, _ := v.(*JavaObject)
		for _, name := range []string{"value", "x"} { // in Scala 2.12 and 2.11
			if inner, found := o.Field(name); found {
				return inner, true, nil
			}
		}
	}
	return nil, false, typeError("an Option", v)
}

// javaTime converts a java.util.Date.
func javaTime(v JavaValue) (time.Time, error) {
	const date = "java.util.Date"
	if o, isObject := v.(*JavaObject); isObject && o.Class.Name == date {
		for _, e := range o.Extra(date) {
			if raw, isBlock := e.([]byte); isBlock && len(raw) == 8 {
				return time.UnixMilli(int64(binary.BigEndian.Uint64(raw))), nil
			}
		}
	}
	return time.Time{}, typeError(date, v)
}

// javaProtobufBytes returns the encoded message of a serialised Java protobuf
// object, whatever the package of its runtime. class is the last part of the
// name of its Java class, for example TaskStatus.
func javaProtobufBytes(v JavaValue, class string) ([]byte, error) {
	o, isObject := v.(*JavaObject)
	if !isObject || !strings.HasSuffix(o.Class.Name, "$SerializedForm") {
		return nil, typeError("a protobuf message", v)
	}
	name, _ := o.Field("messageClassName")
	text, _ := name.(string)
	if text != class && !strings.HasSuffix(text, "$"+class) {
		return nil, &JavaTypeError{Want: "protobuf message " + class, Got: text}
	}
	field, _ := o.Field("asBytes")
	a, isArray := field.(*JavaArray)
	if !isArray || a.Class.Name != "[B" {
		return nil, typeError("the bytes of a protobuf message", field)
	}
	return a.Bytes, nil
}

// JavaTypeError means that a value has an unexpected class.
type JavaTypeError struct {
	Want, Got string
}

func (e *JavaTypeError) Error() string {
	return fmt.Sprintf("Java stream: expected %s, found %s", e.Want, e.Got)
}

// typeError returns the error for finding v where want was expected.
func typeError(want string, v JavaValue) error {
	return &JavaTypeError{Want: want, Got: JavaClassName(v)}
}
