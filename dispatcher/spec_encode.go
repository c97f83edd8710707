package dispatcher

import (
	"fmt"
	"math"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
)

// EncodeSpec encodes a description for the log as a specpb.Spec. If a string is not valid UTF-8,
// the error names it.
//
// It writes the bytes that protobuf would, without building the message. They must not vary between releases, because the
// fingerprint of a submission is their hash. The one exception is fetchMark.
func EncodeSpec(d *launch.Description) ([]byte, error) {
	e := specEncoder{b: make([]byte, 0, specSize(d))}
	e.text(1, d.Name)
	e.text(2, d.AppResource)
	e.text(3, d.MainClass)
	for _, arg := range d.Args {
		e.element(4, arg)
	}
	e.pairs(5, d.Environment)
	e.pairs(6, d.Properties)
	e.text(7, d.ClientSparkVersion)
	e.text(8, d.Command)
	if bits := math.Float64bits(d.Cores); bits != 0 {
		e.b = protowire.AppendFixed64(protowire.AppendTag(e.b, 9, protowire.Fixed64Type), bits)
	}
	e.number(10, uint64(d.MemoryMiB))
	e.number(11, uint64(d.OverheadMiB))
	e.number(12, uint64(d.GPUs))
	if len(d.Ports) > 0 {
		var packed []byte
		for _, port := range d.Ports {
			packed = protowire.AppendVarint(packed, port)
		}
		e.b = protowire.AppendBytes(protowire.AppendTag(e.b, 13, protowire.BytesType), packed)
	}
	e.number(14, protowire.EncodeBool(d.Supervise))
	e.text(15, d.Queue)
	e.text(16, d.Constraints)
	e.number(17, protowire.EncodeBool(!d.IgnoreFiles && commandFilesOf(d) != commandFiles{}))
	if e.err != nil {
		return nil, e.err
	}
	return e.b, nil
}

// specSize estimates the size of an encoded description.
func specSize(d *launch.Description) int {
	size := 64 + len(d.Name) + len(d.AppResource) + len(d.MainClass) + len(d.Command) + len(d.Queue) + len(d.Constraints)
	for _, arg := range d.Args {
		size += 3 + len(arg)
	}
	for _, pairs := range [][]launch.KV{d.Environment, d.Properties} {
		for _, p := range pairs {
			size += 3 + pairSize(p)
		}
	}
	return size
}

// pairSize returns the size of an encoded specpb.KeyValue.
func pairSize(p launch.KV) (size int) {
	for _, text := range [...]string{p.Key, p.Value} {
		if text != "" {
			size += 1 + protowire.SizeBytes(len(text))
		}
	}
	return size
}

// specEncoder appends the fields of a specpb.Spec.
type specEncoder struct {
	b   []byte
	err error // for the first invalid string
}

func (e *specEncoder) number(field protowire.Number, n uint64) {
	if n != 0 {
		e.b = protowire.AppendVarint(protowire.AppendTag(e.b, field, protowire.VarintType), n)
	}
}

func (e *specEncoder) text(field protowire.Number, text string) {
	if text != "" {
		e.element(field, text)
	}
}

// element appends a string even if it is empty.
func (e *specEncoder) element(field protowire.Number, text string) {
	if e.err == nil && !utf8.ValidString(text) {
		e.err = fmt.Errorf("the submission contains a string that is not valid UTF-8: %q", text[:min(len(text), 40)])
	}
	e.b = protowire.AppendString(protowire.AppendTag(e.b, field, protowire.BytesType), text)
}

func (e *specEncoder) pairs(field protowire.Number, pairs []launch.KV) {
	for _, p := range pairs {
		e.b = protowire.AppendVarint(protowire.AppendTag(e.b, field, protowire.BytesType), uint64(pairSize(p)))
		e.text(1, p.Key)
		e.text(2, p.Value)
	}
}
