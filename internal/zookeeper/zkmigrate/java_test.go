package zkmigrate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func javaSample(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", name+".bin"))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func decoded(t testing.TB, name string) JavaValue {
	t.Helper()
	v, err := DecodeJava(javaSample(t, name), JavaLimits{})
	if err != nil {
		t.Fatalf("decode %s: %v", name, err)
	}
	return v
}

// at follows a path of field names.
func at(t testing.TB, v JavaValue, path string) JavaValue {
	t.Helper()
	for name := range strings.SplitSeq(path, ".") {
		o, isObject := v.(*JavaObject)
		if !isObject {
			t.Fatalf("%s: %s has no fields", path, JavaClassName(v))
		}
		var found bool
		if v, found = o.Field(name); !found {
			t.Fatalf("%s: %s has no field %s", path, o.Class.Name, name)
		}
		if JavaClassName(v) == "scala.Some" {
			v, _, _ = scalaOption(v)
		}
	}
	return v
}

// These samples were written to ZooKeeper by the dispatchers of Spark 3.5.1
// (Scala 2.12) and 2.4.8 (Scala 2.11).

func TestAStringIsRead(t *testing.T) {
	if got := decoded(t, "framework-id-3.5.1"); got != "11111111-2222-3333-4444-555555555555-0000" {
		t.Errorf("framework ID = %#v, want 11111111-2222-3333-4444-555555555555-0000", got)
	}
}

func TestAQueuedDriverOfSparkIsRead(t *testing.T) {
	for _, version := range []string{"3.5.1", "2.4.8"} {
		t.Run(version, func(t *testing.T) {
			v := decoded(t, "queued-"+version)
			if JavaClassName(v) != "org.apache.spark.deploy.mesos.MesosDriverDescription" {
				t.Fatalf("class = %s, want Spark's MesosDriverDescription", JavaClassName(v))
			}
			assert.Equal(t, "the name", at(t, v, "name"), "python")
			assert.Equal(t, "the URL of the jar", at(t, v, "jarUrl"), "http://repo.example/jobs/job.py")
			assert.Equal(t, "whether it is supervised", at(t, v, "supervise"), false)
			assert.Equal(t, "the cores", at(t, v, "cores"), 1.0)
			assert.Equal(t, "the main class", at(t, v, "command.mainClass"), "")
			args, err := JavaStrings(at(t, v, "command.arguments"))
			assert.NoError(t, err)
			assert.Elements(t, "the arguments", args, []string{"1"})
			env, err := JavaStringMap(at(t, v, "command.environment"))
			assert.NoError(t, err)
			assert.Equal(t, "the number of environment variables", len(env), 6)
			assert.Equal(t, "SPARK_F", env["SPARK_F"], "6")
			settings := "conf.settings"
			if version == "2.4.8" { // Scala 2.11 mangles the names of private fields
				settings = "conf.org$apache$spark$SparkConf$$settings"
			}
			conf, err := JavaStringMap(at(t, v, settings))
			assert.NoError(t, err)
			assert.Equal(t, "spark.submit.pyFiles", conf["spark.submit.pyFiles"], "http://repo.example/a.py,http://repo.example/b.zip")
			assert.Equal(t, "spark.app.name", conf["spark.app.name"], "python")
			when, err := javaTime(at(t, v, "submissionDate"))
			assert.NoError(t, err)
			assert.Equal(t, "the day of the submission", when.UTC().Format(time.DateOnly), "2026-11-22")
			_, set, err := scalaOption(at(t, v, "retryState"))
			assert.Equal(t, "whether there is a retry state", set, false)
			assert.NoError(t, err)
		})
	}
}

func TestALaunchedDriverOfSparkIsRead(t *testing.T) {
	v := decoded(t, "launched-3.5.1")
	id := "driver-20261122141144-0002"
	assert.Equal[JavaValue](t, "the framework ID", at(t, v, "frameworkId"), "11111111-2222-3333-4444-555555555555-0000-"+id)
	assert.Equal[JavaValue](t, "the name", at(t, v, "driverDescription.name"), "supervised ü")
	raw, err := javaProtobufBytes(at(t, v, "taskId"), "TaskID")
	assert.NoError(t, err)
	if !bytes.HasSuffix(raw, []byte(id)) {
		t.Errorf("the task ID: got %q, want it to end with %q", raw, id)
	}
	if _, err := javaProtobufBytes(at(t, v, "agentId"), "TaskID"); !errors.As(err, new(*JavaTypeError)) {
		t.Errorf("an agent id as a task id: %v", err)
	}
	args, err := JavaStrings(at(t, v, "driverDescription.command.arguments"))
	assert.NoError(t, err)
	assert.Elements(t, "the arguments", args, []string{"--date", "2026-11-22", "x y z", "$HOME"})
	for field, want := range map[string]int{"classPathEntries": 2, "libraryPathEntries": 2, "javaOpts": 11} {
		if got, err := JavaStrings(at(t, v, "driverDescription.command."+field)); err != nil || len(got) != want {
			t.Errorf("%s = %q, %v; want %d strings", field, got, err, want)
		}
	}
	env, err := JavaStringMap(at(t, v, "driverDescription.command.environment"))
	assert.NoError(t, err)
	if want := (map[string]string{"SPARK_SCALA_VERSION": "2.12", "SPARK_USER": "etl"}); !reflect.DeepEqual(env, want) {
		t.Errorf("the environment: got %v, want %v", env, want)
	}
}

func TestARetryingDriverOfSparkIsRead(t *testing.T) {
	for _, version := range []string{"3.5.1", "2.4.8"} {
		v := decoded(t, "retrying-"+version)
		assert.Equal[JavaValue](t, version+": the retries", at(t, v, "retryState.retries"), int32(2))
		assert.Equal[JavaValue](t, version+": the wait time", at(t, v, "retryState.waitTime"), int32(2))
		if raw, err := javaProtobufBytes(at(t, v, "retryState.lastFailureStatus"), "TaskStatus"); err != nil {
			t.Errorf("%s: the status of the last failure: got the error %v, want none", version, err)
		} else if len(raw) == 0 {
			t.Errorf("%s: the status of the last failure: got no bytes, want some", version)
		}
		if when, err := javaTime(at(t, v, "retryState.nextRetry")); err != nil {
			t.Errorf("%s: the next retry: got the error %v, want none", version, err)
		} else if when.Year() != 2026 {
			t.Errorf("%s: the next retry: got %v, want a time in 2026", version, when)
		}
	}
}

// The samples for Scala 2.13 were written with its library (2.13.8) and Spark
// 3.5.1's own REST messages, Command and SparkConf for it. Only the description
// around them is a replica with the same name and fields, because there is no
// build of the Mesos module for 2.13.

func TestTheCollectionsOfScala213AreRead(t *testing.T) {
	queued, many, launched := decoded(t, "queued-3.5.1-scala2.13"), decoded(t, "many-3.5.1-scala2.13"), decoded(t, "launched-3.5.1-scala2.13")
	for what, c := range map[string]struct {
		v    JavaValue
		want []string
	}{
		"array of one":    {at(t, queued, "command.arguments"), []string{"1"}},
		"empty list":      {at(t, queued, "command.classPathEntries"), []string{}},
		"list":            {at(t, launched, "driverDescription.command.classPathEntries"), []string{"/a.jar", "/b.jar"}},
		"array with text": {at(t, launched, "driverDescription.command.arguments"), []string{"--date", "2026-11-22", "x y z", "$HOME"}},
	} {
		if got, err := JavaStrings(c.v); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: StringSlice = %q, %v; want %q", what, got, err, c.want)
		}
	}
	opts, err := JavaStrings(at(t, launched, "driverDescription.command.javaOpts"))
	assert.NoError(t, err)
	assert.Equal(t, "the number of Java options", len(opts), 11)
	assert.Equal(t, "the last Java option", opts[10], "-Dquoted=a b")
	small, err := JavaStringMap(at(t, launched, "driverDescription.command.environment"))
	assert.NoError(t, err)
	if want := (map[string]string{"SPARK_SCALA_VERSION": "2.13", "SPARK_USER": "etl"}); !reflect.DeepEqual(small, want) {
		t.Errorf("the small map: got %v, want %v", small, want)
	}
	env, err := JavaStringMap(at(t, many, "command.environment"))
	assert.NoError(t, err)
	assert.Equal(t, "the size of the map with equal hash codes", len(env), 64)
	assert.Equal(t, "the value of AaAa", env["AaAa"], "1")
	assert.Equal(t, "the value of BBBB", env["BBBB"], "2")
	assert.Equal(t, "the value of K59", env["K59"], "v59")
	conf, err := JavaStringMap(at(t, queued, "conf.settings"))
	assert.NoError(t, err)
	assert.Equal(t, "spark.app.name", conf["spark.app.name"], "python")
	raw, err := javaProtobufBytes(at(t, launched, "driverDescription.retryState.lastFailureStatus"), "TaskStatus")
	assert.NoError(t, err)
	if len(raw) == 0 {
		t.Error("the status of the last failure: got no bytes, want some")
	}
}

func TestADamagedCollectionOfScala213IsRefused(t *testing.T) {
	class := func(name string) *JavaClass { return &JavaClass{Name: name} }
	proxy := func(extra ...any) *JavaObject {
		c := class(proxy213)
		return &JavaObject{Class: c, Parts: []JavaPart{{Class: c, Extra: extra}}}
	}
	end := &JavaObject{Class: class(end213)}
	unknown := []byte{255, 255, 255, 255}
	for what, v := range map[string]*JavaObject{
		"no number":        proxy(),
		"short number":     proxy([]byte{0, 1}, "a"),
		"too few":          proxy([]byte{0, 0, 0, 2}, "a"),
		"too many":         proxy([]byte{0, 0, 0, 1}, "a", "b"),
		"no end":           proxy(unknown, "a"),
		"nothing at all":   proxy(unknown),
		"no text":          proxy([]byte{0, 0, 0, 1}, end),
		"smaller than any": proxy([]byte{128, 0, 0, 0}, "a"),
	} {
		if got, err := JavaStrings(v); !errors.As(err, new(*JavaTypeError)) {
			t.Errorf("%s: StringSlice = %q, %v; want a TypeError", what, got, err)
		}
		if got, err := JavaStringMap(v); !errors.As(err, new(*JavaTypeError)) {
			t.Errorf("%s as a map: %q, %v", what, got, err)
		}
	}
	got, err := JavaStrings(proxy(unknown, "a", end))
	assert.NoError(t, err)
	assert.Equal(t, "the length of the whole sequence", len(got), 1)
}

func TestATextLongerThan64KiBIsRead(t *testing.T) {
	args, err := JavaStrings(at(t, decoded(t, "long-3.5.1"), "command.arguments"))
	assert.NoError(t, err)
	assert.Equal(t, "the number of arguments", len(args), 1)
	assert.Equal(t, "the length of the argument", len(args[0]), 70000)
}

// stream assembles a stream by hand.
type stream struct{ bytes.Buffer }

func newStream(marks ...byte) *stream {
	s := &stream{}
	s.Write([]byte{0xac, 0xed, 0, 5})
	s.Write(marks)
	return s
}

func (s *stream) text(v string) *stream {
	s.Write(binary.BigEndian.AppendUint16(nil, uint16(len(v))))
	s.WriteString(v)
	return s
}

func (s *stream) u32(v uint32) *stream {
	s.Write(binary.BigEndian.AppendUint32(nil, v))
	return s
}

func (s *stream) raw(b ...byte) *stream { s.Write(b); return s }

// class writes a class description without a superclass.
func (s *stream) class(name string, flags byte, fields ...string) *stream {
	s.raw(tcClassDesc).text(name).raw(0, 0, 0, 0, 0, 0, 0, 1, flags, 0, byte(len(fields)))
	for _, f := range fields {
		s.raw(f[0]).text(f[1:])
		if f[0] == 'L' {
			s.raw(tcString).text("Ljava/lang/Object;")
		}
	}
	return s.raw(tcEndBlockData, tcNull)
}

func TestEveryKindOfValueIsRead(t *testing.T) {
	s := newStream(tcObject).class("P", scSerializable, "Bb", "Cc", "Dd", "Ff", "Ii", "Jj", "Ss", "Zz", "Le", "La", "Lk", "Lself")
	s.raw(0xff, 0, 'x', 0x3f, 0xf0, 0, 0, 0, 0, 0, 0, 0x3f, 0x80, 0, 0, 0xff, 0xff, 0xff, 0xfe,
		0, 0, 0, 0, 0, 0, 0, 7, 0xff, 0xff, 1)
	s.raw(tcEnum).class("E", scSerializable|scEnum).raw(tcString).text("ONE")
	s.raw(tcArray).class("[B", scSerializable).u32(3).raw(1, 2, 3)
	s.raw(tcClass).class("K", scSerializable)
	s.raw(tcReference).u32(baseHandle + 5) // class P; each of the four equal type strings is new here
	v, err := DecodeJava(s.Bytes(), JavaLimits{})
	if err != nil {
		t.Fatal(err)
	}
	o := v.(*JavaObject)
	for name, want := range map[string]JavaValue{
		"b": int8(-1), "c": uint16('x'), "d": 1.0, "f": float32(1), "i": int32(-2), "j": int64(7), "s": int16(-1), "z": true,
	} {
		if got, _ := o.Field(name); got != want {
			t.Errorf("%s is %#v, want %#v", name, got, want)
		}
	}
	e, _ := o.Field("e")
	assert.Equal(t, "the name of the enum constant", e.(*JavaEnum).Name, "ONE")
	assert.Equal(t, "the class of the enum constant", e.(*JavaEnum).Class.Name, "E")
	if a, _ := o.Field("a"); !bytes.Equal(a.(*JavaArray).Bytes, []byte{1, 2, 3}) {
		t.Errorf("array %+v", a)
	}
	if k, _ := o.Field("k"); k.(*JavaClass).Name != "K" {
		t.Errorf("class %+v", k)
	}
	if self, _ := o.Field("self"); self != o {
		t.Errorf("an object that contains itself: %T", self)
	}
}

func TestModifiedUTF8IsDecoded(t *testing.T) {
	for _, c := range []struct {
		name, want string
		raw        []byte
	}{
		{"plain", "abc", []byte("abc")},
		{"two bytes", "ü", []byte("ü")},
		{"three bytes", "€", []byte("€")},
		{"NUL", "\x00", []byte{0xc0, 0x80}},
		{"surrogate pair", "😀", []byte{0xed, 0xa0, 0xbd, 0xed, 0xb8, 0x80}},
		{"lone surrogate", "\uFFFDx", []byte{0xed, 0xa0, 0xbd, 'x'}},
	} {
		if got, ok := decodeUTF(c.raw); !ok || got != c.want {
			t.Errorf("%s: decodeUTF = %q, %t; want %q", c.name, got, ok, c.want)
		}
	}
	for _, raw := range [][]byte{{0}, {0xc3}, {0xe2, 0x82}, {0xff}, {0xf0, 0x9f, 0x98, 0x80}} {
		if got, ok := decodeUTF(raw); ok {
			t.Errorf("% x was decoded as %q", raw, got)
		}
	}
}

func TestMalformedStreamsAreRefused(t *testing.T) {
	self := newStream(tcObject).raw(tcClassDesc).text("A").raw(0, 0, 0, 0, 0, 0, 0, 1, scSerializable, 0, 0, tcEndBlockData, tcReference).u32(baseHandle)
	deep := newStream()
	for range 300 {
		deep.raw(tcArray).class("[Ljava.lang.Object;", scSerializable).u32(1)
	}
	deep.raw(tcNull)
	bomb := newStream(tcArray).class("[I", scSerializable).u32(0x7fffffff)
	for _, c := range []struct {
		name string
		data []byte
		want error
	}{
		{"nothing", nil, ErrNotJavaStream},
		{"another format", []byte("PK\x03\x04 and so on"), ErrNotJavaStream},
		{"header only", newStream().Bytes(), ErrJavaTruncated},
		{"two values", newStream(tcNull, tcNull).Bytes(), ErrJavaSyntax},
		{"block data at the top", newStream(tcBlockData, 0).Bytes(), ErrJavaSyntax},
		{"unknown mark", newStream(0x6f).Bytes(), ErrJavaSyntax},
		{"reference to nothing", newStream(tcReference).u32(baseHandle).Bytes(), ErrJavaSyntax},
		{"reference below the base", newStream(tcReference).u32(0).Bytes(), ErrJavaSyntax},
		{"object without a class", newStream(tcObject, tcNull).Bytes(), ErrJavaSyntax},
		{"text as a class", newStream(tcObject, tcString).text("x").Bytes(), ErrJavaSyntax},
		{"not serialisable", newStream(tcObject).class("A", 0).Bytes(), ErrJavaSyntax},
		{"externalised in the old format", newStream(tcObject).class("A", scExternalizable).Bytes(), ErrJavaSyntax},
		{"exception of the writer", newStream(tcException).Bytes(), ErrJavaException},
		{"its own superclass", self.Bytes(), ErrJavaLimit},
		{"too deep", deep.Bytes(), ErrJavaLimit},
		{"too many items", bomb.Bytes(), ErrJavaLimit},
		{"negative length", newStream(tcArray).class("[I", scSerializable).u32(0xffffffff).Bytes(), ErrJavaLimit},
		{"negative length of bytes", newStream(tcArray).class("[B", scSerializable).u32(0xffffffff).Bytes(), ErrJavaTruncated},
		{"long text without an end", newStream(tcLongString).u32(0).u32(0x7fffffff).Bytes(), ErrJavaTruncated},
		{"long text of negative length", newStream(tcLongString).u32(0xffffffff).u32(0).Bytes(), ErrJavaSyntax},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := DecodeJava(c.data, JavaLimits{})
			if !errors.Is(err, c.want) || !errors.As(err, new(*JavaSyntaxError)) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

func TestEveryTruncationOfAStreamIsRefused(t *testing.T) {
	data := javaSample(t, "launched-3.5.1")
	for n := range data {
		if _, err := DecodeJava(data[:n], JavaLimits{}); !errors.As(err, new(*JavaSyntaxError)) {
			t.Fatalf("the first %d bytes: %v", n, err)
		}
	}
}

func TestStreamsBeyondALimitAreRefused(t *testing.T) {
	data := javaSample(t, "launched-3.5.1")
	for name, l := range map[string]JavaLimits{"bytes": {Bytes: 100}, "depth": {Depth: 3}, "values": {Values: 50}} {
		if _, err := DecodeJava(data, l); !errors.Is(err, ErrJavaLimit) {
			t.Errorf("Decode with a low limit on %s returned %v, want ErrLimit", name, err)
		}
	}
}

func TestAValueOfAnotherClassIsATypeError(t *testing.T) {
	for name, err := range map[string]error{
		"sequence": second(JavaStrings("x")), "map": second(JavaStringMap("x")), "date": second(javaTime("x")),
		"option": third(scalaOption("x")), "message": second(javaProtobufBytes(nil, "TaskID")),
		"numbers in a sequence": second(JavaStrings(&JavaArray{Class: &JavaClass{Name: "[I"}, Items: []JavaValue{int32(1)}})),
	} {
		if !errors.As(err, new(*JavaTypeError)) {
			t.Errorf("%s: got error %v, want a TypeError", name, err)
		}
	}
}

func second[T any](_ T, err error) error        { return err }
func third[T, U any](_ T, _ U, err error) error { return err }

// A damaged driver must be quarantined: neither may it be imported with parts missing, nor may it cause a panic.
func TestACollectionOfTheWrongShapeIsRefused(t *testing.T) {
	object := func(class string, fields map[string]JavaValue, extra ...any) *JavaObject {
		c := &JavaClass{Name: class}
		other := JavaPart{Class: &JavaClass{Name: "Base"}, Extra: []any{"key", "value"}}
		return &JavaObject{Class: c, Parts: []JavaPart{other, {Class: c, Fields: fields, Extra: extra}}}
	}
	const seq = "scala.collection.mutable.ArraySeq"
	const hashMap, concurrent = "java.util.HashMap", "java.util.concurrent.ConcurrentHashMap"
	one := &JavaArray{Class: &JavaClass{Name: "[Ljava.lang.Object;"}, Items: []JavaValue{"a"}}
	message := func(asBytes JavaValue) *JavaObject {
		return object("M$SerializedForm", map[string]JavaValue{"messageClassName": "TaskID", "asBytes": asBytes})
	}
	for want, err := range map[string]error{
		"the length of an ArraySeq, found null":  second(JavaStrings(object(seq, map[string]JavaValue{"array": one}))),
		"the array of " + seq + ", found null":   second(JavaStrings(object(seq, map[string]JavaValue{"length": int32(0)}))),
		"the array of " + seq + ", found [L":     second(JavaStrings(object(seq, map[string]JavaValue{"length": int32(2), "array": one}))),
		"a string as key in " + hashMap:          second(JavaStringMap(object(hashMap, nil, one, "b"))),
		"a string as value in " + hashMap:        second(JavaStringMap(object(hashMap, nil, "a", &JavaEnum{Class: &JavaClass{Name: "E"}}))),
		"a string as value in " + concurrent:     second(JavaStringMap(object(concurrent, nil, "a", nil))),
		"a string as key in " + concurrent:       second(JavaStringMap(object(concurrent, nil, nil, "b"))),
		"pairs in a map":                         second(JavaStringMap(object(concurrent, nil, "a"))),
		"a pair in a map":                        second(JavaStringMap(object(proxy213, nil, []byte{0, 0, 0, 1}, "a"))),
		"expected java.util.Date":                second(javaTime(object("java.util.Date", nil, "a", []byte{1}))),
		"of a protobuf message, found null":      second(javaProtobufBytes(message(nil), "TaskID")),
		"of a protobuf message, found [Ljava.la": second(javaProtobufBytes(message(one), "TaskID")),
	} {
		assert.ErrorContains(t, err, want)
	}
	assert.NoError(t, second(JavaStrings(object("scala.collection.immutable.Nil$", nil))))
}
