package specpb

import "google.golang.org/protobuf/reflect/protoreflect"

// File_spec_proto describes spec.proto.
var File_spec_proto = descriptor()

func descriptor() protoreflect.FileDescriptor {
	file_github_com_ha_dispatcher_ha_dispatcher_dispatcher_specpb_spec_proto_init() // variables are initialized before the generated init function runs
	return File_github_com_ha_dispatcher_ha_dispatcher_dispatcher_specpb_spec_proto
}
