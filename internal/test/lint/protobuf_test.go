package lint

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
)

// A program panics at startup if one of its own files or messages has the same name as one of ours.
func TestProtobufNamesAreQualified(t *testing.T) {
	for _, message := range []proto.Message{new(fsmpb.Driver), new(specpb.Spec)} {
		file := message.ProtoReflect().Descriptor().ParentFile()
		if !strings.HasPrefix(file.Path(), Module+"/") {
			t.Errorf("%s is registered under that path, want one under %s: run make generate", file.Path(), Module)
		}
		if !strings.HasPrefix(string(file.Package()), "hadispatcher.") {
			t.Errorf("%s has the package %q, want one under hadispatcher", file.Path(), file.Package())
		}
	}
}
