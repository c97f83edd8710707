package dispatcher

import (
	"bytes"
	"fmt"
	"math"
	"regexp"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
)

// A spec is a launch.Description in the form in which the log stores it, an encoded specpb.Spec. To the state machine
// it is opaque bytes. This file encodes and decodes specs, and redacts a spec's secrets in other texts.

// EncodeSpec encodes a description for the log as a specpb.Spec. If a string is not valid UTF-8, the error quotes its
// beginning.
//
// It writes the bytes that protobuf would, without building the message. The bytes must not vary between releases,
// because the fingerprint of a submission is their hash. The one exception is the last field, which fingerprints omit.
func EncodeSpec(d *launch.Description) ([]byte, error) {
	// The field numbers are those of specpb/spec.proto.
	e := specEncoder{b: make([]byte, 0, specSize(d))}
	e.appendText(1, d.Name)
	e.appendText(2, d.AppResource)
	e.appendText(3, d.MainClass)
	for _, arg := range d.Args {
		e.appendElement(4, arg)
	}
	e.appendPairs(5, d.Environment)
	e.appendPairs(6, d.Properties)
	e.appendText(7, d.ClientSparkVersion)
	e.appendText(8, d.Command)
	if bits := math.Float64bits(d.Cores); bits != 0 {
		e.b = protowire.AppendFixed64(protowire.AppendTag(e.b, 9, protowire.Fixed64Type), bits)
	}
	e.appendNumber(10, uint64(d.MemoryMiB))
	e.appendNumber(11, uint64(d.OverheadMiB))
	e.appendNumber(12, uint64(d.GPUs))
	if len(d.Ports) > 0 {
		var packed []byte
		for _, port := range d.Ports {
			packed = protowire.AppendVarint(packed, port)
		}
		e.b = protowire.AppendBytes(protowire.AppendTag(e.b, 13, protowire.BytesType), packed)
	}
	e.appendNumber(14, protowire.EncodeBool(d.Supervise))
	e.appendText(15, d.Queue)
	e.appendText(16, d.Constraints)
	e.appendNumber(17, protowire.EncodeBool(!d.IgnoreFiles && commandFilesOf(d) != commandFiles{}))
	if e.err != nil {
		return nil, e.err
	}
	return e.b, nil
}

// specSize estimates the size of an encoded description, as the capacity of its buffer. It allows 3 bytes for the tag
// and the length of each repeated element, and 64 for all other framing and numbers.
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

// specEncoder appends the fields of a specpb.Spec to b. Like protobuf, it omits singular fields that have their zero
// value.
type specEncoder struct {
	b   []byte
	err error // for the first invalid string
}

// appendNumber appends a varint field, unless n is 0.
func (e *specEncoder) appendNumber(field protowire.Number, n uint64) {
	if n != 0 {
		e.b = protowire.AppendVarint(protowire.AppendTag(e.b, field, protowire.VarintType), n)
	}
}

// appendText appends a singular string field, unless it is empty.
func (e *specEncoder) appendText(field protowire.Number, text string) {
	if text != "" {
		e.appendElement(field, text)
	}
}

// appendElement appends a string even if it is empty, as an element of a repeated field requires.
func (e *specEncoder) appendElement(field protowire.Number, text string) {
	if e.err == nil && !utf8.ValidString(text) {
		e.err = fmt.Errorf("the submission contains a string that is not valid UTF-8: %q", text[:min(len(text), 40)])
	}
	e.b = protowire.AppendString(protowire.AppendTag(e.b, field, protowire.BytesType), text)
}

// appendPairs appends a repeated field of specpb.KeyValue messages.
func (e *specEncoder) appendPairs(field protowire.Number, pairs []launch.KV) {
	for _, p := range pairs {
		e.b = protowire.AppendVarint(protowire.AppendTag(e.b, field, protowire.BytesType), uint64(pairSize(p)))
		e.appendText(1, p.Key)
		e.appendText(2, p.Value)
	}
}

// DecodeSpec decodes a description that EncodeSpec, of this or an earlier release, has written.
func DecodeSpec(data []byte) (*launch.Description, error) {
	var s specpb.Spec
	if err := proto.Unmarshal(data, &s); err != nil {
		return nil, fmt.Errorf("specification cannot be decoded: %w", err)
	}
	d := &launch.Description{
		Name: s.Name, AppResource: s.AppResource, MainClass: s.MainClass, Args: s.Args,
		Environment: pairsFromPB(s.Environment), Properties: pairsFromPB(s.Properties),
		ClientSparkVersion: s.ClientSparkVersion, Command: s.Command,
		Cores: s.Cores, MemoryMiB: s.MemoryMib, OverheadMiB: s.OverheadMib, GPUs: s.Gpus, Ports: s.Ports,
		Supervise: s.Supervise, Queue: s.Queue, Constraints: s.Constraints,
	}
	// A command that lists files without FetchCommandFiles was stored by a release that ignored them.
	d.IgnoreFiles = !s.FetchCommandFiles && commandFilesOf(d) != commandFiles{}
	return d, nil
}

func pairsFromPB(pairs []*specpb.KeyValue) []launch.KV {
	out := make([]launch.KV, len(pairs))
	for i, p := range pairs {
		out[i] = launch.KV{Key: p.Key, Value: p.Value}
	}
	return out
}

// fetchFilesSuffix is the encoding of FetchCommandFiles = true (field 17, as a varint), which is the last field of a
// spec. Fingerprints omit it, because earlier releases encode the same submission without it.
var fetchFilesSuffix = []byte{0x88, 0x01, 0x01}

// commandFiles are the values of spark.files and spark.archives of a driver that is a shell command.
type commandFiles struct{ files, archives string }

// commandFilesOf returns the lists of files of a shell command, or the zero value for a Spark application.
func commandFilesOf(d *launch.Description) commandFiles {
	if d.Command == "" {
		return commandFiles{}
	}
	return commandFiles{d.Property(sparkconf.Files.Name), d.Property(sparkconf.Archives.Name)}
}

// SpecRedactor returns a function that redacts the secrets of an encoded submission wherever a text repeats them.
// pattern matches the names of secret properties. If the spec cannot be decoded, the text is returned unchanged.
func SpecRedactor(pattern *regexp.Regexp) func(spec []byte, text string) string {
	return func(spec []byte, text string) string {
		// A backslash may escape a part of a secret, which the filter would then miss.
		if !strings.Contains(text, `\`) {
			spec = partsRepeatedIn(spec, text)
		}
		if len(spec) == 0 {
			return text
		}
		d, err := DecodeSpec(spec)
		if err != nil {
			return text // no secrets are known
		}
		return d.WithoutSecrets(pattern, text)
	}
}

// partsRepeatedIn returns a smaller spec that has at least those parts of spec from which text may repeat a secret.
// Lists redact texts for every driver, and would otherwise spend most of their time on decoding.
func partsRepeatedIn(spec []byte, text string) []byte {
	if len(text) < redact.MinKnownSecretLen {
		return nil
	}
	ngrams := redact.NewNGramFilter(text)
	defer ngrams.Release(text)
	return specpb.Filter(spec, func(part []byte) bool {
		// Keep every part with quotes: Java options are unquoted before their secrets are extracted.
		quoted := bytes.IndexByte(part, '"') >= 0 || bytes.IndexByte(part, '\'') >= 0
		return quoted || redact.MayContainSecret(ngrams, part)
	})
}

// redact returns text without the secrets of the encoded submission spec.
func (s *Service) redact(spec []byte, text string) string {
	return SpecRedactor(s.Redaction())(spec, text)
}
