package zkmigrate

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
)

// This file decodes Java serialization streams, in which Spark's dispatcher stores its drivers. DecodeJava converts a
// stream to a tree of plain values. It loads no classes, runs no code and creates only the types in java_value.go, so the
// worst outcome of a hostile stream is an error. JavaLimits restrict its use of memory and time.
//
// The format is the grammar in chapter 6 of the Java Object Serialization Specification. Objects are shared by handle and
// may contain themselves, so limit the depth when you traverse them.

// The kinds of errors in a stream. A [JavaSyntaxError] wraps one of them.
var (
	ErrNotJavaStream = errors.New("not a Java serialisation stream")
	ErrJavaTruncated = errors.New("the stream ends too early")
	ErrJavaSyntax    = errors.New("the stream breaks the serialisation protocol")
	ErrJavaLimit     = errors.New("the stream exceeds a limit of this reader")
	// ErrJavaException means that the writer failed half-way and wrote an exception
	// to the stream.
	ErrJavaException = errors.New("the stream ends with an exception of its writer")
)

// JavaSyntaxError is an error in a stream, with its position.
type JavaSyntaxError struct {
	Offset int // bytes from the start
	Err    error
	Detail string
}

func (e *JavaSyntaxError) Error() string {
	if e.Detail == "" {
		return fmt.Sprintf("Java stream: at byte %d: %v", e.Offset, e.Err)
	}
	return fmt.Sprintf("Java stream: at byte %d: %v: %s", e.Offset, e.Err, e.Detail)
}

func (e *JavaSyntaxError) Unwrap() error { return e.Err }

// JavaLimits restricts what DecodeJava accepts. A zero field selects its default.
type JavaLimits struct {
	Bytes  int // the length of the stream; default 16 MiB
	Depth  int // how deeply objects are nested; default 200
	Values int // objects, strings, fields and array items together; default 1,000,000
}

func (l JavaLimits) withDefaults() JavaLimits {
	l.Bytes = cmp.Or(l.Bytes, 16<<20)
	l.Depth = cmp.Or(l.Depth, 200)
	l.Values = cmp.Or(l.Values, 1_000_000)
	return l
}

// The constants of the stream format (specification, section 6.4.2).
const (
	magic   = 0xaced
	version = 5

	// Type codes, which start each element.
	tcNull           = 0x70
	tcReference      = 0x71
	tcClassDesc      = 0x72
	tcObject         = 0x73
	tcString         = 0x74
	tcArray          = 0x75
	tcClass          = 0x76
	tcBlockData      = 0x77
	tcEndBlockData   = 0x78
	tcReset          = 0x79
	tcBlockDataLong  = 0x7a
	tcException      = 0x7b
	tcLongString     = 0x7c
	tcProxyClassDesc = 0x7d
	tcEnum           = 0x7e

	// baseHandle is the first handle that a stream assigns.
	baseHandle = 0x7e0000

	// The bits of JavaClass.Flags.
	scWriteMethod    = 0x01
	scSerializable   = 0x02
	scExternalizable = 0x04
	scBlockData      = 0x08
	scEnum           = 0x10
)

// DecodeJava decodes a stream that contains exactly one value. Any error is a *JavaSyntaxError. Byte slices in the result share
// memory with data.
func DecodeJava(data []byte, limits JavaLimits) (v JavaValue, err error) {
	d := &javaDecoder{data: data, limits: limits.withDefaults()}
	defer func() {
		if p := recover(); p != nil {
			syntaxErr, ours := p.(*JavaSyntaxError)
			if !ours {
				panic(p)
			}
			v, err = nil, syntaxErr
		}
	}()
	if len(data) > d.limits.Bytes {
		d.fail(ErrJavaLimit, "%d bytes, at most %d are allowed", len(data), d.limits.Bytes)
	}
	if len(data) < 4 || d.u16() != magic || d.u16() != version {
		d.fail(ErrNotJavaStream, "")
	}
	v = d.content(d.typeCode())
	if d.pos != len(d.data) {
		d.fail(ErrJavaSyntax, "%d bytes follow the value", len(d.data)-d.pos)
	}
	return v, nil
}

// javaDecoder is a recursive descent parser for one stream. Most of its methods are named after rules of the
// specification's grammar. They panic with a *JavaSyntaxError, which DecodeJava recovers, because returning errors would
// obscure a dozen recursive rules.
type javaDecoder struct {
	data    []byte
	pos     int
	limits  JavaLimits
	depth   int         // the current nesting, for JavaLimits.Depth
	values  int         // the count so far, for JavaLimits.Values
	handles []JavaValue // the values that references can refer to, by handle - baseHandle
}

// fail aborts the decoding with an error of the given kind. It does not return.
func (d *javaDecoder) fail(err error, format string, args ...any) {
	panic(&JavaSyntaxError{Offset: d.pos, Err: err, Detail: fmt.Sprintf(format, args...)})
}

// reserve counts n values against JavaLimits.Values. Call it before allocating memory for them.
func (d *javaDecoder) reserve(n int) {
	if n < 0 || n > d.limits.Values-d.values {
		d.fail(ErrJavaLimit, "more than %d values", d.limits.Values)
	}
	d.values += n
}

// take consumes n bytes, and returns them without copying.
func (d *javaDecoder) take(n int) []byte {
	if n < 0 || n > len(d.data)-d.pos {
		d.fail(ErrJavaTruncated, "%d bytes expected, %d are left", n, len(d.data)-d.pos)
	}
	d.pos += n
	return d.data[d.pos-n : d.pos : d.pos]
}

func (d *javaDecoder) u8() byte    { return d.take(1)[0] }
func (d *javaDecoder) u16() uint16 { return binary.BigEndian.Uint16(d.take(2)) }
func (d *javaDecoder) i32() int32  { return int32(binary.BigEndian.Uint32(d.take(4))) }
func (d *javaDecoder) i64() int64  { return int64(binary.BigEndian.Uint64(d.take(8))) }

// utf reads a string in modified UTF-8 that is preceded by its length.
func (d *javaDecoder) utf() string { return d.utfOfLength(int(d.u16())) }

func (d *javaDecoder) utfOfLength(n int) string {
	raw := d.take(n)
	s, ok := decodeUTF(raw)
	if !ok {
		d.fail(ErrJavaSyntax, "a string is not in modified UTF-8")
	}
	return s
}

// typeCode reads the byte that starts the next element. It skips resets, which discard all handles.
func (d *javaDecoder) typeCode() byte {
	for {
		tc := d.u8()
		if tc != tcReset {
			return tc
		}
		if d.depth > 0 {
			d.fail(ErrJavaSyntax, "reset inside an object")
		}
		d.handles = nil
	}
}

// newHandle gives v the next handle. An object gets its handle before it is complete, because its fields may refer to
// it.
func (d *javaDecoder) newHandle(v JavaValue) {
	d.reserve(1)
	d.handles = append(d.handles, v)
}

// reference reads a handle, and returns the earlier value that it refers to.
func (d *javaDecoder) reference() JavaValue {
	h := int64(d.i32()) - baseHandle
	if h < 0 || h >= int64(len(d.handles)) {
		d.fail(ErrJavaSyntax, "reference to handle %d of %d", h, len(d.handles))
	}
	return d.handles[h]
}

// content reads the value that starts with the type code tc, which has already been consumed.
func (d *javaDecoder) content(tc byte) JavaValue {
	d.depth++
	if d.depth > d.limits.Depth {
		d.fail(ErrJavaLimit, "objects are nested deeper than %d", d.limits.Depth)
	}
	defer func() { d.depth-- }()
	switch tc {
	case tcNull:
		return nil
	case tcReference:
		return d.reference()
	case tcString:
		return d.string(int64(d.u16()))
	case tcLongString:
		return d.string(d.i64())
	case tcObject:
		return d.object()
	case tcArray:
		return d.array()
	case tcEnum:
		return d.enum()
	case tcClass:
		c := d.classDesc(d.typeCode())
		d.newHandle(c)
		return c
	case tcClassDesc, tcProxyClassDesc:
		return d.classDesc(tc)
	case tcException:
		d.fail(ErrJavaException, "")
	case tcBlockData, tcBlockDataLong, tcEndBlockData:
		d.fail(ErrJavaSyntax, "block data instead of an object")
	}
	d.fail(ErrJavaSyntax, "unknown mark 0x%02x", tc)
	return nil
}

// string reads a string object of n bytes. Unlike the strings that utf reads, it gets a handle.
func (d *javaDecoder) string(n int64) string {
	if n < 0 || n > math.MaxInt32 {
		d.fail(ErrJavaSyntax, "a string of %d bytes", n)
	}
	s := d.utfOfLength(int(n))
	d.newHandle(s)
	return s
}

func (d *javaDecoder) enum() *JavaEnum {
	e := &JavaEnum{Class: d.requiredClass(d.typeCode())}
	d.newHandle(e)
	name, isText := d.content(d.typeCode()).(string)
	if !isText {
		d.fail(ErrJavaSyntax, "an enum constant without a name")
	}
	e.Name = name
	return e
}

// array reads an array. The name of its class is "[" followed by the type code of its items.
func (d *javaDecoder) array() *JavaArray {
	c := d.requiredClass(d.typeCode())
	if len(c.Name) < 2 || c.Name[0] != '[' {
		d.fail(ErrJavaSyntax, "array of class %q", c.Name)
	}
	a := &JavaArray{Class: c}
	d.newHandle(a)
	n := int(d.i32())
	if c.Name[1] == 'B' {
		a.Bytes = d.take(n)
		return a
	}
	d.reserve(n)
	// Each item takes at least one byte, so a short stream cannot make this allocate much.
	if n > len(d.data)-d.pos {
		d.fail(ErrJavaTruncated, "array of %d items", n)
	}
	a.Items = make([]JavaValue, 0, n)
	for range n {
		a.Items = append(a.Items, d.value(c.Name[1]))
	}
	return a
}

// value reads a field or an array item. code is its type, as in JavaFieldType.Type.
func (d *javaDecoder) value(code byte) JavaValue {
	switch code {
	case 'B':
		return int8(d.u8())
	case 'C':
		return d.u16()
	case 'D':
		return math.Float64frombits(uint64(d.i64()))
	case 'F':
		return math.Float32frombits(uint32(d.i32()))
	case 'I':
		return d.i32()
	case 'J':
		return d.i64()
	case 'S':
		return int16(d.u16())
	case 'Z':
		return d.u8() != 0
	case 'L', '[':
		return d.content(d.typeCode())
	}
	d.fail(ErrJavaSyntax, "type code %q", code)
	return nil
}

// maxHierarchy is the maximum number of classes in an object's hierarchy.
const maxHierarchy = 64

// requiredClass is like classDesc, but fails if the class is null.
func (d *javaDecoder) requiredClass(tc byte) *JavaClass {
	c := d.classDesc(tc)
	if c == nil {
		d.fail(ErrJavaSyntax, "an object without a class")
	}
	return c
}

// classDesc reads the class description that starts with the type code tc. It returns nil for null.
func (d *javaDecoder) classDesc(tc byte) *JavaClass {
	switch tc {
	case tcNull:
		return nil
	case tcReference:
		v := d.reference()
		c, isClass := v.(*JavaClass)
		if !isClass {
			d.fail(ErrJavaSyntax, "reference to %s instead of a class", JavaClassName(v))
		}
		return c
	case tcClassDesc:
		return d.newClass()
	case tcProxyClassDesc:
		return d.proxyClass()
	}
	d.fail(ErrJavaSyntax, "mark 0x%02x instead of a class", tc)
	return nil
}

// newClass reads the description of an ordinary class that is new to the stream.
func (d *javaDecoder) newClass() *JavaClass {
	c := &JavaClass{Name: d.utf()}
	d.i64() // serialVersionUID
	d.newHandle(c)
	c.Flags = d.u8()
	n := int(d.u16())
	d.reserve(n)
	for range n {
		f := JavaFieldType{Type: d.u8()}
		f.Name = d.utf()
		if f.Type == 'L' || f.Type == '[' {
			// The name of the field's class is not needed, but it has a handle.
			if _, isText := d.content(d.typeCode()).(string); !isText {
				d.fail(ErrJavaSyntax, "field %s.%s without a type", c.Name, f.Name)
			}
		}
		c.Fields = append(c.Fields, f)
	}
	d.endOfClass(c)
	return c
}

// proxyClass reads the description of a dynamic proxy class.
func (d *javaDecoder) proxyClass() *JavaClass {
	c := &JavaClass{Flags: scSerializable}
	d.newHandle(c)
	n := int(d.i32())
	d.reserve(n)
	for range n {
		c.Proxy = append(c.Proxy, d.utf())
	}
	d.endOfClass(c)
	return c
}

// endOfClass reads the end of a class description: its annotations, which it discards, and its superclass.
func (d *javaDecoder) endOfClass(c *JavaClass) {
	d.depth++
	if d.depth > d.limits.Depth {
		d.fail(ErrJavaLimit, "classes are nested deeper than %d", d.limits.Depth)
	}
	defer func() { d.depth-- }()
	d.annotations()
	c.Super = d.classDesc(d.typeCode())
}

// annotations reads block data and objects up to tcEndBlockData, in the form of JavaPart.Extra.
func (d *javaDecoder) annotations() []any {
	var all []any
	for {
		switch tc := d.typeCode(); tc {
		case tcEndBlockData:
			return all
		case tcBlockData:
			d.reserve(1)
			all = append(all, d.take(int(d.u8())))
		case tcBlockDataLong:
			d.reserve(1)
			all = append(all, d.take(int(d.i32())))
		default:
			d.reserve(1)
			all = append(all, d.content(tc))
		}
	}
}

// object reads an object. The stream has the data of its topmost superclass first.
func (d *javaDecoder) object() *JavaObject {
	c := d.requiredClass(d.typeCode())
	if c.Flags&scEnum != 0 {
		d.fail(ErrJavaSyntax, "enum class %s as an object", c.Name)
	}
	o := &JavaObject{Class: c}
	d.newHandle(o)
	for _, class := range slices.Backward(d.hierarchy(c)) {
		o.Parts = append(o.Parts, d.part(class))
	}
	return o
}

// hierarchy returns c and its superclasses, c first. In a hostile stream, a
// class may be its own superclass.
func (d *javaDecoder) hierarchy(c *JavaClass) []*JavaClass {
	var chain []*JavaClass
	for ; c != nil; c = c.Super {
		if len(chain) == maxHierarchy {
			d.fail(ErrJavaLimit, "class %s has more than %d superclasses", chain[0].Name, maxHierarchy)
		}
		chain = append(chain, c)
	}
	return chain
}

// part reads the data that one class of its hierarchy contributes to an object.
func (d *javaDecoder) part(c *JavaClass) JavaPart {
	p := JavaPart{Class: c}
	d.reserve(1)
	switch {
	case c.Flags&scSerializable != 0:
		d.reserve(len(c.Fields))
		p.Fields = make(map[string]JavaValue, len(c.Fields))
		for _, f := range c.Fields {
			p.Fields[f.Name] = d.value(f.Type)
		}
		if c.Flags&scWriteMethod != 0 {
			p.Extra = d.annotations()
		}
	case c.Flags&scExternalizable != 0:
		// Without block data, only the class itself knows where its data ends.
		if c.Flags&scBlockData == 0 {
			d.fail(ErrJavaSyntax, "class %s is externalised in the format of JDK 1.1", c.Name)
		}
		p.Extra = d.annotations()
	default:
		d.fail(ErrJavaSyntax, "class %s is neither serialisable nor externalisable", c.Name)
	}
	return p
}
