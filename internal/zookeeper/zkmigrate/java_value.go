package zkmigrate

// JavaValue is a value in a stream: nil, string, bool, int8 (byte), uint16 (char),
// int16, int32, int64, float32, float64, *JavaObject, *JavaArray, *JavaEnum or *JavaClass.
type JavaValue any

// JavaClass is the stream's description of an object's class. As a JavaValue, it is an
// instance of java.lang.Class or ObjectStreamClass.
type JavaClass struct {
	Name   string // for example java.util.Date or [Ljava.lang.String;
	Flags  byte   // the specification's classDescFlags
	Fields []JavaFieldType
	Super  *JavaClass // nil if there is no serializable superclass
	// Proxy lists the interfaces of a dynamic proxy class, which has no name.
	Proxy []string
}

// JavaFieldType is a field declared by a class. Type is a type code of the
// specification: B C D F I J S Z, L for an object, [ for an array.
type JavaFieldType struct {
	Name string
	Type byte
}

// JavaObject is an instance: the data of each class in its hierarchy, the topmost
// superclass first.
type JavaObject struct {
	Class *JavaClass
	Parts []JavaPart
}

// JavaPart is the data of one class in an object's hierarchy.
type JavaPart struct {
	Class  *JavaClass
	Fields map[string]JavaValue
	// Extra is what the class's own writeObject wrote: block data as []byte,
	// objects as JavaValues.
	Extra []any
}

// JavaArray is a Java array. Bytes is for byte[], Items for all other types.
type JavaArray struct {
	Class *JavaClass
	Bytes []byte
	Items []JavaValue
}

// JavaEnum is a constant of an enum class.
type JavaEnum struct {
	Class *JavaClass
	Name  string
}

// Field returns the value of a field, and whether the object has it. If several classes of the hierarchy declare the
// name, the most derived one wins. o may be nil.
func (o *JavaObject) Field(name string) (JavaValue, bool) {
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
func (o *JavaObject) Extra(class string) []any {
	for _, p := range o.Parts {
		if p.Class.Name == class {
			return p.Extra
		}
	}
	return nil
}

// JavaClassName returns the name of a value's Java class, for comparisons and error messages. It is "null" for nil, and
// "primitive" for numbers and booleans.
func JavaClassName(v JavaValue) string {
	switch v := v.(type) {
	case nil:
		return "null"
	case string:
		return "java.lang.String"
	case *JavaObject:
		return v.Class.Name
	case *JavaArray:
		return v.Class.Name
	case *JavaEnum:
		return v.Class.Name
	case *JavaClass:
		return "java.lang.Class"
	}
	return "primitive"
}
