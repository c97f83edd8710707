// Command ledger keeps accounts on several nodes. docs/services.md explains how to run it.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"log"
	"net/http"
	"os"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
)

var base = raftstore.Config{MachineName: "ledger", Version: 2, BackgroundSnapshots: true, Setup: raftstore.SetupWith((*ledger).init)}

func main() {
	ctx := context.Background()
	if len(os.Args) > 1 && os.Args[1] == "cluster" {
		os.Exit(operator.NewCLI("ledger cluster", base, kinds.Apply).Run(ctx, os.Args[2:]))
	}
	flags := operator.NewFlags(flag.CommandLine).WithBackups().WithDataFormat()
	flag.Parse()
	cfg, err := flags.Config(base)
	if err != nil {
		log.Fatal(err)
	}
	node, err := raftstore.Replicate(ctx, cfg, kinds.Apply)
	if err != nil {
		log.Fatal(err)
	}
	api := http.NewServeMux()
	api.Handle("POST /deposits", execute(node, deposit))
	api.Handle("POST /holds", execute(node, reserve))
	api.Handle("POST /settlements", execute(node, settle))
	api.HandleFunc("GET /accounts/{name}", func(w http.ResponseWriter, r *http.Request) {
		var a account
		err := node.Read(r.Context(), func(l *ledger) { a = l.Accounts[r.PathValue("name")] })
		operator.Respond(w, a, err)
	})
	if err := errors.Join(flags.Serve(ctx, node.Store, api), node.Close(ctx)); err != nil {
		log.Fatal(err)
	}
}

// execute runs the body of a request as a command. A client may repeat the request, through any node.
func execute[A, R any](node *raftstore.Node[ledger], kind raftstore.Kind[ledger, A, R]) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var args A
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4096)).Decode(&args); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		result, err := kind.DoWithKey(r.Context(), node, r.Header.Get("Idempotency-Key"), args)
		operator.Respond(w, result, err)
	}
}
