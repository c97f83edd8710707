package dispatcher

import (
	"cmp"
	"fmt"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/specpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// EncodeSpec encodes a description for the log as a specpb.Spec. If a string is not valid UTF-8,
// the error names it.
//
// The bytes must not vary between releases, because the fingerprint of a submission is their hash.
// The one exception is fetchMark.
func EncodeSpec(d *launch.Description) ([]byte, error) {
	spec := &specpb.Spec{
		Name: d.Name, AppResource: d.AppResource, MainClass: d.MainClass, Args: d.Args,
		Environment: pairsToPB(d.Environment), Properties: pairsToPB(d.Properties),
		ClientSparkVersion: d.ClientSparkVersion, Command: d.Command,
		Cores: d.Cores, MemoryMib: d.MemoryMiB, OverheadMib: d.OverheadMiB, Gpus: d.GPUs, Ports: d.Ports,
		Supervise: d.Supervise, Queue: d.Queue, Constraints: d.Constraints,
		FetchCommandFiles: !d.IgnoreFiles && commandFilesOf(d) != commandFiles{},
	}
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(spec)
	if err != nil {
		return nil, cmp.Or(checkUTF8(d), err)
	}
	return data, nil
}

// checkUTF8 returns an error that quotes the first invalid string, which protobuf's own error does not.
func checkUTF8(d *launch.Description) error {
	texts := append([]string{d.Name, d.AppResource, d.MainClass}, d.Args...)
	for _, p := range slices.Concat(d.Environment, d.Properties) {
		texts = append(texts, p.Key, p.Value)
	}
	for _, text := range append(texts, d.ClientSparkVersion, d.Command, d.Queue, d.Constraints) {
		if !utf8.ValidString(text) {
			return fmt.Errorf("the submission contains a string that is not valid UTF-8: %q", text[:min(len(text), 40)])
		}
	}
	return nil
}

// DecodeSpec decodes what EncodeSpec wrote.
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
	d.IgnoreFiles = !s.FetchCommandFiles && commandFilesOf(d) != commandFiles{}
	return d, nil
}

// fetchMark is the encoding of FetchCommandFiles, the last field of a specification. Fingerprints omit it.
var fetchMark = []byte{0x88, 0x01, 0x01}

// commandFiles are the lists of files of a shell command.
type commandFiles struct{ files, archives string }

func commandFilesOf(d *launch.Description) commandFiles {
	if d.Command == "" {
		return commandFiles{}
	}
	return commandFiles{d.Property(sparkconf.Files.Name), d.Property(sparkconf.Archives.Name)}
}

func pairsToPB(pairs []launch.KV) []*specpb.KeyValue {
	out := make([]*specpb.KeyValue, len(pairs))
	messages := make([]specpb.KeyValue, len(pairs))
	for i, p := range pairs {
		out[i] = &messages[i]
		out[i].Key, out[i].Value = p.Key, p.Value
	}
	return out
}

func pairsFromPB(pairs []*specpb.KeyValue) []launch.KV {
	out := make([]launch.KV, len(pairs))
	for i, p := range pairs {
		out[i] = launch.KV{Key: p.Key, Value: p.Value}
	}
	return out
}
