// Package httpapi serves a program's kinds of command, queries and watches as JSON over HTTP. Package remote is its client.
//
//	handler, err := httpapi.NewHandler(node, httpapi.Options{Caller: authenticate},
//		httpapi.Kind("deposits", deposit), httpapi.Query("statements", (*ledger).statement))
//
// Each route is POST /NAME, with its arguments as the body. docs/library/http-api.md in the repository is the manual.
package httpapi
