package lint

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
)

// A program panics at startup if one of its own files or messages has the same name as one of ours.
func TestProtobufNamesAreQualified(t *testing.T) {
	for path, want := range map[string]protoreflect.FileDescriptor{
		Module + "/fsm/fsmpb/fsm.proto":          fsmpb.File_fsm_proto,
		Module + "/dispatcher/specpb/spec.proto": specpb.File_spec_proto,
	} {
		got, err := protoregistry.GlobalFiles.FindFileByPath(path)
		if err != nil {
			t.Errorf("looking up %s: got the error %v, want it registered: run make generate", path, err)
		} else if got != want {
			t.Errorf("%s is registered with another descriptor, want its exported one: run make generate", path)
		} else if !strings.HasPrefix(string(got.Package()), "hadispatcher.") {
			t.Errorf("%s has the package %q, want one under hadispatcher", path, got.Package())
		}
	}
}
