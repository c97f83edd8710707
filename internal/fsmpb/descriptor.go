package fsmpb

import "google.golang.org/protobuf/reflect/protoreflect"

// File_fsm_proto describes fsm.proto. The generated variable has a longer name, because the file is registered under
// its import path.
var File_fsm_proto = descriptor()

// descriptor returns the generated descriptor. Package variables are initialized before the generated init function
// runs, so it calls the generated initializer itself, which does nothing the second time.
func descriptor() protoreflect.FileDescriptor {
	file_github_com_ha_dispatcher_ha_dispatcher_fsm_fsmpb_fsm_proto_init()
	return File_github_com_ha_dispatcher_ha_dispatcher_fsm_fsmpb_fsm_proto
}
