// Command stock counts the items in a warehouse, on several nodes.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"os"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
)

func main() {
	ctx := context.Background()
	if len(os.Args) > 1 && os.Args[1] == "cluster" {
		os.Exit(operator.NewCLI("stock cluster", base, kinds.Apply).Run(ctx, os.Args[2:]))
	}
	flags := operator.NewFlags(flag.CommandLine)
	flag.Parse()
	cfg, err := flags.Config(base)
	exitOn(err)
	node, err := raftstore.Replicate(ctx, cfg, kinds.Apply)
	exitOn(err)
	routes, err := httpapi.NewHandler(node, httpapi.Options{Caller: httpapi.Anyone},
		httpapi.Kind("change", change),
		httpapi.Query("list", (*stock).list))
	exitOn(err)
	err = flags.Serve(ctx, node.Store, routes)
	exitOn(errors.Join(err, node.Close(ctx)))
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
