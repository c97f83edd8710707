package javaser

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
)

// The kinds of errors in a stream. A [SyntaxError] wraps one of them.
var (
	ErrNotStream = errors.New("not a Java serialisation stream")
	ErrTruncated = errors.New("the stream ends too early")
	ErrSyntax    = errors.New("the stream breaks the serialisation protocol")
	ErrLimit     = errors.New("the stream exceeds a limit of this reader")
	// ErrException means that the writer failed half-way and wrote an exception
	// to the stream.
	ErrException = errors.New("the stream ends with an exception of its writer")
)

// SyntaxError is an error in a stream, with its position.
type SyntaxError struct {
	Offset int // bytes from the start
	Err    error
	Detail string
}

func (e *SyntaxError) Error() string {
	if e.Detail == "" {
		return fmt.Sprintf("javaser: at byte %d: %v", e.Offset, e.Err)
	}
	return fmt.Sprintf("javaser: at byte %d: %v: %s", e.Offset, e.Err, e.Detail)
}

func (e *SyntaxError) Unwrap() error { return e.Err }

// Limits restricts what Decode accepts. A zero field selects its default.
type Limits struct {
	Bytes  int // the length of the stream; default 16 MiB
	Depth  int // how deeply objects are nested; default 200
	Values int // objects, strings, fields and array items together; default 1,000,000
}

func (l Limits) withDefaults() Limits {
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

	// The bits of Class.Flags.
	scWriteMethod    = 0x01
	scSerializable   = 0x02
	scExternalizable = 0x04
	scBlockData      = 0x08
	scEnum           = 0x10
)

// Decode decodes a stream that contains exactly one value. Any error is a *SyntaxError. Byte slices in the result share
// memory with data.
func Decode(data []byte, limits Limits) (v Value, err error) {
	d := &decoder{data: data, limits: limits.withDefaults()}
	defer func() {
		if p := recover(); p != nil {
			syntaxErr, ours := p.(*SyntaxError)
			if !ours {
				panic(p)
			}
			v, err = nil, syntaxErr
		}
	}()
	if len(data) > d.limits.Bytes {
		d.fail(ErrLimit, "%d bytes, at most %d are allowed", len(data), d.limits.Bytes)
	}
	if len(data) < 4 || d.u16() != magic || d.u16() != version {
		d.fail(ErrNotStream, "")
	}
	v = d.content(d.typeCode())
	if d.pos != len(d.data) {
		d.fail(ErrSyntax, "%d bytes follow the value", len(d.data)-d.pos)
	}
	return v, nil
}

// decoder is a recursive descent parser for one stream. Most of its methods are named after rules of the
// specification's grammar. They panic with a *SyntaxError, which Decode recovers, because returning errors would
// obscure a dozen recursive rules.
type decoder struct {
	data    []byte
	pos     int
	limits  Limits
	depth   int     // the current nesting, for Limits.Depth
	values  int     // the count so far, for Limits.Values
	handles []Value // the values that references can refer to, by handle - baseHandle
}

// fail aborts the decoding with an error of the given kind. It does not return.
func (d *decoder) fail(err error, format string, args ...any) {
	panic(&SyntaxError{Offset: d.pos, Err: err, Detail: fmt.Sprintf(format, args...)})
}

// reserve counts n values against Limits.Values. Call it before allocating memory for them.
func (d *decoder) reserve(n int) {
	if n < 0 || n > d.limits.Values-d.values {
		d.fail(ErrLimit, "more than %d values", d.limits.Values)
	}
	d.values += n
}

// take consumes n bytes, and returns them without copying.
func (d *decoder) take(n int) []byte {
	if n < 0 || n > len(d.data)-d.pos {
		d.fail(ErrTruncated, "%d bytes expected, %d are left", n, len(d.data)-d.pos)
	}
	d.pos += n
	return d.data[d.pos-n : d.pos : d.pos]
}

func (d *decoder) u8() byte    { return d.take(1)[0] }
func (d *decoder) u16() uint16 { return binary.BigEndian.Uint16(d.take(2)) }
func (d *decoder) i32() int32  { return int32(binary.BigEndian.Uint32(d.take(4))) }
func (d *decoder) i64() int64  { return int64(binary.BigEndian.Uint64(d.take(8))) }

// utf reads a string in modified UTF-8 that is preceded by its length.
func (d *decoder) utf() string { return d.utfOfLength(int(d.u16())) }

func (d *decoder) utfOfLength(n int) string {
	raw := d.take(n)
	s, ok := decodeUTF(raw)
	if !ok {
		d.fail(ErrSyntax, "a string is not in modified UTF-8")
	}
	return s
}

// typeCode reads the byte that starts the next element. It skips resets, which discard all handles.
func (d *decoder) typeCode() byte {
	for {
		tc := d.u8()
		if tc != tcReset {
			return tc
		}
		if d.depth > 0 {
			d.fail(ErrSyntax, "reset inside an object")
		}
		d.handles = nil
	}
}

// newHandle gives v the next handle. An object gets its handle before it is complete, because its fields may refer to
// it.
func (d *decoder) newHandle(v Value) {
	d.reserve(1)
	d.handles = append(d.handles, v)
}

// reference reads a handle, and returns the earlier value that it refers to.
func (d *decoder) reference() Value {
	h := int64(d.i32()) - baseHandle
	if h < 0 || h >= int64(len(d.handles)) {
		d.fail(ErrSyntax, "reference to handle %d of %d", h, len(d.handles))
	}
	return d.handles[h]
}

// content reads the value that starts with the type code tc, which has already been consumed.
func (d *decoder) content(tc byte) Value {
	d.depth++
	if d.depth > d.limits.Depth {
		d.fail(ErrLimit, "objects are nested deeper than %d", d.limits.Depth)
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
		d.fail(ErrException, "")
	case tcBlockData, tcBlockDataLong, tcEndBlockData:
		d.fail(ErrSyntax, "block data instead of an object")
	}
	d.fail(ErrSyntax, "unknown mark 0x%02x", tc)
	return nil
}

// string reads a string object of n bytes. Unlike the strings that utf reads, it gets a handle.
func (d *decoder) string(n int64) string {
	if n < 0 || n > math.MaxInt32 {
		d.fail(ErrSyntax, "a string of %d bytes", n)
	}
	s := d.utfOfLength(int(n))
	d.newHandle(s)
	return s
}

func (d *decoder) enum() *Enum {
	e := &Enum{Class: d.requiredClass(d.typeCode())}
	d.newHandle(e)
	name, isText := d.content(d.typeCode()).(string)
	if !isText {
		d.fail(ErrSyntax, "an enum constant without a name")
	}
	e.Name = name
	return e
}

// array reads an array. The name of its class is "[" followed by the type code of its items.
func (d *decoder) array() *Array {
	c := d.requiredClass(d.typeCode())
	if len(c.Name) < 2 || c.Name[0] != '[' {
		d.fail(ErrSyntax, "array of class %q", c.Name)
	}
	a := &Array{Class: c}
	d.newHandle(a)
	n := int(d.i32())
	if c.Name[1] == 'B' {
		a.Bytes = d.take(n)
		return a
	}
	d.reserve(n)
	// Each item takes at least one byte, so a short stream cannot make this allocate much.
	if n > len(d.data)-d.pos {
		d.fail(ErrTruncated, "array of %d items", n)
	}
	a.Items = make([]Value, 0, n)
	for range n {
		a.Items = append(a.Items, d.value(c.Name[1]))
	}
	return a
}

// value reads a field or an array item. code is its type, as in FieldType.Type.
func (d *decoder) value(code byte) Value {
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
	d.fail(ErrSyntax, "type code %q", code)
	return nil
}

// maxHierarchy is the maximum number of classes in an object's hierarchy.
const maxHierarchy = 64

// requiredClass is like classDesc, but fails if the class is null.
func (d *decoder) requiredClass(tc byte) *Class {
	c := d.classDesc(tc)
	if c == nil {
		d.fail(ErrSyntax, "an object without a class")
	}
	return c
}

// classDesc reads the class description that starts with the type code tc. It returns nil for null.
func (d *decoder) classDesc(tc byte) *Class {
	switch tc {
	case tcNull:
		return nil
	case tcReference:
		v := d.reference()
		c, isClass := v.(*Class)
		if !isClass {
			d.fail(ErrSyntax, "reference to %s instead of a class", ClassName(v))
		}
		return c
	case tcClassDesc:
		return d.newClass()
	case tcProxyClassDesc:
		return d.proxyClass()
	}
	d.fail(ErrSyntax, "mark 0x%02x instead of a class", tc)
	return nil
}

// newClass reads the description of an ordinary class that is new to the stream.
func (d *decoder) newClass() *Class {
	c := &Class{Name: d.utf()}
	d.i64() // serialVersionUID
	d.newHandle(c)
	c.Flags = d.u8()
	n := int(d.u16())
	d.reserve(n)
	for range n {
		f := FieldType{Type: d.u8()}
		f.Name = d.utf()
		if f.Type == 'L' || f.Type == '[' {
			// The name of the field's class is not needed, but it has a handle.
			if _, isText := d.content(d.typeCode()).(string); !isText {
				d.fail(ErrSyntax, "field %s.%s without a type", c.Name, f.Name)
			}
		}
		c.Fields = append(c.Fields, f)
	}
	d.endOfClass(c)
	return c
}

// proxyClass reads the description of a dynamic proxy class.
func (d *decoder) proxyClass() *Class {
	c := &Class{Flags: scSerializable}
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
func (d *decoder) endOfClass(c *Class) {
	d.depth++
	if d.depth > d.limits.Depth {
		d.fail(ErrLimit, "classes are nested deeper than %d", d.limits.Depth)
	}
	defer func() { d.depth-- }()
	d.annotations()
	c.Super = d.classDesc(d.typeCode())
}

// annotations reads block data and objects up to tcEndBlockData, in the form of Part.Extra.
func (d *decoder) annotations() []any {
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
func (d *decoder) object() *Object {
	c := d.requiredClass(d.typeCode())
	if c.Flags&scEnum != 0 {
		d.fail(ErrSyntax, "enum class %s as an object", c.Name)
	}
	o := &Object{Class: c}
	d.newHandle(o)
	for _, class := range slices.Backward(d.hierarchy(c)) {
		o.Parts = append(o.Parts, d.part(class))
	}
	return o
}

// hierarchy returns c and its superclasses, c first. In a hostile stream, a
// class may be its own superclass.
func (d *decoder) hierarchy(c *Class) []*Class {
	var chain []*Class
	for ; c != nil; c = c.Super {
		if len(chain) == maxHierarchy {
			d.fail(ErrLimit, "class %s has more than %d superclasses", chain[0].Name, maxHierarchy)
		}
		chain = append(chain, c)
	}
	return chain
}

// part reads the data that one class of its hierarchy contributes to an object.
func (d *decoder) part(c *Class) Part {
	p := Part{Class: c}
	d.reserve(1)
	switch {
	case c.Flags&scSerializable != 0:
		d.reserve(len(c.Fields))
		p.Fields = make(map[string]Value, len(c.Fields))
		for _, f := range c.Fields {
			p.Fields[f.Name] = d.value(f.Type)
		}
		if c.Flags&scWriteMethod != 0 {
			p.Extra = d.annotations()
		}
	case c.Flags&scExternalizable != 0:
		// Without block data, only the class itself knows where its data ends.
		if c.Flags&scBlockData == 0 {
			d.fail(ErrSyntax, "class %s is externalised in the format of JDK 1.1", c.Name)
		}
		p.Extra = d.annotations()
	default:
		d.fail(ErrSyntax, "class %s is neither serialisable nor externalisable", c.Name)
	}
	return p
}
