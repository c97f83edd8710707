// Package library contains programs and tests that use ha-dispatcher from another module, as
// yours would. docs/library.md walks through them.
package library
