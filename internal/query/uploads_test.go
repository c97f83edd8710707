package query

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

func TestAMessageAboutAnUploadNamesThatFile(t *testing.T) {
	first := uploadref.Ref{SHA256: strings.Repeat("a", 64), Name: "first"}
	second := uploadref.Ref{SHA256: strings.Repeat("b", 64), Name: "second"}
	spec, err := proto.Marshal(&specpb.Spec{
		AppResource: first.String(), Properties: []*specpb.KeyValue{{Key: "spark.files", Value: second.String()}},
	})
	assert.NoError(t, err)
	missing, _ := MissingFileOf("no "+uploadref.Prefix+second.SHA256, spec)
	assert.Equal(t, "the missing file", missing.Name, "second")
	n := fake.NewState()
	n.Apply(fsmpb.NumberAddFile, &fsmpb.AddFile{File: &fsmpb.File{Sha256: second.SHA256}})
	f, _ := n.State.View().File(second.SHA256, "")
	n.Apply(fsmpb.NumberUpdateFiles, &fsmpb.UpdateFiles{Mark: []*fsmpb.File{{Sha256: f.SHA256, UsedMs: f.UsedMs, Offline: true}}})
	assert.Contains(t, DescribeOfflineFile(n.State.View(), "", spec, []string{first.SHA256, second.SHA256}), second.String())
}
