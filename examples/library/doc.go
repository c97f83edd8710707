// Package library contains programs and tests that use ha-dispatcher from another module, as
// yours would. docs/library/guide.md and the pages that it links to
// walk through them.
package library
