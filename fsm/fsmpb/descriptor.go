package fsmpb

import "google.golang.org/protobuf/reflect/protoreflect"

// File_fsm_proto describes fsm.proto.
var File_fsm_proto = descriptor()

func descriptor() protoreflect.FileDescriptor {
	file_github_com_ha_dispatcher_ha_dispatcher_fsm_fsmpb_fsm_proto_init() // variables are initialized before the generated init function runs
	return File_github_com_ha_dispatcher_ha_dispatcher_fsm_fsmpb_fsm_proto
}
