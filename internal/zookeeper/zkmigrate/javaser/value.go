package javaser

// Value is a value in a stream: nil, string, bool, int8 (byte), uint16 (char),
// int16, int32, int64, float32, float64, *Object, *Array, *Enum or *Class.
type Value any

// Class is the stream's description of an object's class. As a Value, it is an
// instance of java.lang.Class or ObjectStreamClass.
type Class struct {
	Name   string // for example java.util.Date or [Ljava.lang.String;
	Flags  byte   // the specification's classDescFlags
	Fields []FieldType
	Super  *Class // nil if there is no serializable superclass
	// Proxy lists the interfaces of a dynamic proxy class, which has no name.
	Proxy []string
}

// FieldType is a field declared by a class. Type is a type code of the
// specification: B C D F I J S Z, L for an object, [ for an array.
type FieldType struct {
	Name string
	Type byte
}

// Object is an instance: the data of each class in its hierarchy, the topmost
// superclass first.
type Object struct {
	Class *Class
	Parts []Part
}

// Part is the data of one class in an object's hierarchy.
type Part struct {
	Class  *Class
	Fields map[string]Value
	// Extra is what the class's own writeObject wrote: block data as []byte,
	// objects as Values.
	Extra []any
}

// Array is a Java array. Bytes is for byte[], Items for all other types.
type Array struct {
	Class *Class
	Bytes []byte
	Items []Value
}

// Enum is a constant of an enum class.
type Enum struct {
	Class *Class
	Name  string
}

// Field returns the value of a field, and whether the object has it. If several classes of the hierarchy declare the
// name, the most derived one wins. o may be nil.
func (o *Object) Field(name string) (Value, bool) {
	if o == nil {
		return nil, false
	}
	for i := len(o.Parts) - 1; i >= 0; i-- {
		if v, found := o.Parts[i].Fields[name]; found {
			return v, true
		}
	}
	return nil, false
}

// Extra returns what the writeObject method of the named class of the hierarchy wrote, or nil.
func (o *Object) Extra(class string) []any {
	for _, p := range o.Parts {
		if p.Class.Name == class {
			return p.Extra
		}
	}
	return nil
}

// ClassName returns the name of a value's Java class, for comparisons and error messages. It is "null" for nil, and
// "primitive" for numbers and booleans.
func ClassName(v Value) string {
	switch v := v.(type) {
	case nil:
		return "null"
	case string:
		return "java.lang.String"
	case *Object:
		return v.Class.Name
	case *Array:
		return v.Class.Name
	case *Enum:
		return v.Class.Name
	case *Class:
		return "java.lang.Class"
	}
	return "primitive"
}
