// Package workaround corrects behavior of hashicorp/raft v1.7.3. DESIGN.md lists each workaround with the behavior
// that it answers and the test that fails without it.
package workaround
