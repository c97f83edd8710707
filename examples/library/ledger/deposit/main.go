// Command deposit is a client of the ledger. It pays money into an account exactly once, even if nodes fail meanwhile.
// The variable TOKEN has the client's token.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"

	"example.com/library/ledger/api"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

func main() {
	servers := flag.String("server", "http://127.0.0.1:8301", "`URLs` of the nodes, separated by commas")
	ca := flag.String("tls-ca", "", "`file` with the CA of the nodes' certificates")
	name := flag.String("account", "alice", "`name` of the account")
	cents := flag.Int64("cents", 0, "amount to deposit")
	flag.Parse()
	header := http.Header{"Authorization": {"Bearer " + os.Getenv("TOKEN")}}
	client, err := remote.NewClient(remote.Config{Servers: strings.Split(*servers, ","), CAFile: *ca, Header: header})
	if err != nil {
		log.Fatal(err)
	}
	account, err := api.Deposit.Do(context.Background(), client, api.DepositArgs{Account: *name, Cents: *cents})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(account.Available, "cents are available")
}
