// Command jobqueue keeps the jobs of several tenants, and leases them to their workers. A job whose lease ends goes back to the queue.
package main

import (
	"example.com/library/jobqueue/api"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
)

var (
	kinds  raftstore.Kinds[queue]
	add    = raftstore.Register(&kinds, "add", (*queue).add)
	lease  = raftstore.Register(&kinds, "lease", (*queue).lease)
	extend = raftstore.Register(&kinds, "extend", (*queue).extend)
	expire = raftstore.Register(&kinds, "expire", (*queue).expire)
	finish = raftstore.Register(&kinds, "finish", (*queue).finish)
	remove = raftstore.Register(&kinds, "remove", (*queue).remove).FreesMemory()
)

var routes = []httpapi.Route{
	httpapi.Kind(api.Add, add),
	httpapi.Kind(api.Lease, lease),
	httpapi.Kind(api.Extend, extend),
	httpapi.Kind(api.Finish, finish),
	httpapi.Kind(api.Remove, remove),
	httpapi.Query(api.List, (*queue).list),
}

func main() {
	operator.Main(operator.Service[queue]{Config: raftstore.Config{MachineName: "jobqueue"}, Kinds: &kinds, Routes: routes})
}
