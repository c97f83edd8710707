package zkmigrate

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// FuzzDecode checks that DecodeJava returns a value or a *JavaSyntaxError for any
// input, and that the readers of collections also return, even for graphs with
// cycles.
func FuzzDecode(f *testing.F) {
	files, err := filepath.Glob("testdata/*.bin")
	if err != nil || len(files) == 0 {
		f.Fatal("no samples", err)
	}
	for _, name := range files {
		data, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		if len(data) < 10_000 {
			f.Add(data)
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		v, err := DecodeJava(data, JavaLimits{Values: 100_000})
		if err != nil {
			if !errors.As(err, new(*JavaSyntaxError)) {
				t.Fatalf("Decode failed with %T (%v), want a SyntaxError", err, err)
			}
			return
		}
		o, isObject := v.(*JavaObject)
		if !isObject {
			return
		}
		for _, p := range o.Parts {
			for _, field := range p.Fields {
				_, _ = JavaStrings(field)
				_, _ = JavaStringMap(field)
				_, _, _ = scalaOption(field)
				_, _ = javaTime(field)
				_, _ = javaProtobufBytes(field, "TaskID")
			}
		}
	})
}
