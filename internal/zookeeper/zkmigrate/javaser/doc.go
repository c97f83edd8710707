// Package javaser decodes Java serialisation streams without Java.
//
// Spark's dispatcher stores its drivers in ZooKeeper as serialised Java
// objects. [Decode] converts them to a tree of plain values. It loads no
// classes, runs no code and creates only the types of this package, so the
// worst outcome of a hostile stream is an error. [Limits] restrict its use of
// memory and time.
//
// The format is the grammar of the Java Object Serialization Specification,
// chapter 6 (Object Serialization Stream Protocol). Objects are shared by
// handle and may contain themselves, so limit the depth when you traverse them.
//
// Java collections are ordinary objects here. [StringSlice], [StringMap],
// [Option], [Time] and [ProtobufBytes] know the fields of the classes that
// Spark 2.2 to 3.5 uses, for Scala 2.11, 2.12 and 2.13.
package javaser
