// Package library contains programs and tests that use ha-dispatcher from another module, as
// yours would. docs/library.md and the pages that it links to
// walk through them.
package library
