// Package operator turns a program on package raftstore into a service that can be run in production.
//
// [Main] is all that most programs need. It takes their kinds, routes and workers, and provides the flags, the HTTP server, the admin
// commands, backups, metrics and profiles. A program with a server of its own, or on package backend, uses the parts instead:
//
//   - [Flags] give a node its [raftstore.Config], with TLS and encryption. [Flags.Serve] serves the program's own
//     HTTP API beside the operator's routes, and makes a new node join the cluster. With [Flags.WithBackups], it saves backups.
//     For your own http.Server, mount [Flags.Handler] or [NewHandler] instead, and call [Flags.Join] and [Flags.SaveBackups].
//   - [CLI] is a command line for the program's own binary. It creates certificates, changes the members, backs
//     up and restores, and prints the commands and the state of a stopped node.
//   - [HTTPStatus] and [Respond] turn the outcome of a command into an HTTP response.
//
// docs/library/services.md in the repository is the manual, and examples/library/ledger a complete service.
package operator
