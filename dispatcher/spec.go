package dispatcher

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/specpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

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

func pairsFromPB(pairs []*specpb.KeyValue) []launch.KV {
	out := make([]launch.KV, len(pairs))
	for i, p := range pairs {
		out[i] = launch.KV{Key: p.Key, Value: p.Value}
	}
	return out
}
