// Package remote calls a service that uses package httpapi. It does not link Raft.
//
// Declare each route once, in a package that the service and its clients share:
//
//	const Deposit remote.Kind[DepositArgs, Account] = "deposits"
//
// Then call it through a Client, which finds a working node and retries safely:
//
//	client, err := remote.NewClient(remote.Config{Servers: urls})
//	account, err := api.Deposit.Do(ctx, client, api.DepositArgs{Account: "alice", Cents: 700})
//
// docs/library/http-api.md in the repository is the manual.
package remote
