package backend

import (
	"encoding/binary"
	"maps"
	"slices"
	"unicode/utf16"
)

// Spark's own fine-grained executor reads its properties from the data of its ExecutorInfo, as a serialized Java
// object. This file writes the small part of Java's object serialization protocol that this takes.

// tuple2Serial is the serialVersionUID of scala.Tuple2 in Scala 2.12, in which Spark 3 is published.
const tuple2Serial = 0x2e94667d5b92f9f5

// Markers of Java's object serialization protocol, version 5.
const (
	javaNull       = 0x70
	javaReference  = 0x71
	javaClass      = 0x72
	javaObject     = 0x73
	javaString     = 0x74
	javaArray      = 0x75
	javaEnd        = 0x78
	javaLongString = 0x7c
	javaBaseHandle = 0x7e0000 // the first handle; each class, object and string gets the next one

	javaSerializable = 0x02 // the flag SC_SERIALIZABLE of a class
)

// encodeJavaPairs encodes properties as Spark gives them to its fine-grained executors: as a serialized array of
// scala.Tuple2. The keys are sorted, so that all nodes produce the same bytes.
func encodeJavaPairs(conf map[string]string) []byte {
	b := []byte{0xac, 0xed, 0, 5, javaArray, javaClass} // the stream's magic number and version come first
	b = appendJavaName(b, "[Lscala.Tuple2;")
	b = append(b, 0x2e, 0xcc, 0, 0xdf, 0xd1, 0x4f, 0xd7, 0xc0) // serialVersionUID of the array class
	b = append(b, javaSerializable, 0, 0, javaEnd, javaNull)   // no fields, annotations or superclass
	b = binary.BigEndian.AppendUint32(b, uint32(len(conf)))
	for i, key := range slices.Sorted(maps.Keys(conf)) {
		b = append(b, javaObject)
		// The first element describes its class, and the others refer to that description by its handle. Handles 0 and
		// 1 are the array's class and the array.
		if i == 0 {
			b = append(b, javaClass)
			b = appendJavaName(b, "scala.Tuple2")
			b = binary.BigEndian.AppendUint64(b, tuple2Serial)
			b = append(b, javaSerializable, 0, 2, 'L') // two fields; 'L' precedes each that holds an object
			b = append(appendJavaName(b, "_1"), javaString)
			b = append(appendJavaName(b, "Ljava/lang/Object;"), 'L')
			b = append(appendJavaName(b, "_2"), javaReference)
			b = binary.BigEndian.AppendUint32(b, javaBaseHandle+3) // the type of _1
			b = append(b, javaEnd, javaNull)
		} else {
			b = append(b, javaReference)
			b = binary.BigEndian.AppendUint32(b, javaBaseHandle+2) // the class of the first
		}
		b = appendJavaString(appendJavaString(b, key), conf[key])
	}
	return b
}

// appendJavaString appends a String object. A long one has a length of eight bytes instead of two.
func appendJavaString(b []byte, s string) []byte {
	text := modifiedUTF8(s)
	if len(text) <= 0xffff {
		b = binary.BigEndian.AppendUint16(append(b, javaString), uint16(len(text)))
	} else {
		b = binary.BigEndian.AppendUint64(append(b, javaLongString), uint64(len(text)))
	}
	return append(b, text...)
}

// appendJavaName appends the name of a class, a field or a type, after its length. s must be ASCII.
func appendJavaName(b []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...)
}

// modifiedUTF8 encodes s in Java's modified UTF-8, which encodes each half of a surrogate pair separately, and NUL as
// two bytes.
func modifiedUTF8(s string) []byte {
	var b []byte
	for _, u := range utf16.Encode([]rune(s)) {
		switch {
		case u != 0 && u < 0x80:
			b = append(b, byte(u))
		case u < 0x800:
			b = append(b, 0xc0|byte(u>>6), 0x80|byte(u&0x3f))
		default:
			b = append(b, 0xe0|byte(u>>12), 0x80|byte(u>>6&0x3f), 0x80|byte(u&0x3f))
		}
	}
	return b
}
