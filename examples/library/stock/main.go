// Command stock counts the items in a warehouse, on several nodes.
package main

import (
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
)

func main() {
	operator.Main(operator.Service[stock]{
		Config: base,
		Kinds:  &kinds,
		Routes: []httpapi.Route{
			httpapi.Kind("change", change),
			httpapi.Query("list", (*stock).list),
		},
	})
}
