// Package lint contains the rules of this repository that no standard linter
// checks, as tests that run in seconds:
//
//   - which package may import which (imports_test.go), so that the layers stay
//     separate and each large dependency is used in one place;
//   - that the replicated core is pure (pure_test.go): the same log must produce
//     the same bytes on every node, so it must not use a clock, randomness, I/O,
//     goroutines, or iteration in map order;
//   - that other modules can name every type in the public API (exported_test.go);
//   - the length of files, where tests may be skipped, and which versions and
//     build tags must not change (repository_test.go);
//   - that the links in the manual have targets (links_test.go), and so do those in
//     the messages of any release (citations_test.go);
//   - that the files, flags and metrics in the manual exist (named_*_test.go);
//   - that the message of a failing test has more than format verbs (messages_test.go);
//   - that each rule in spark-rules.md names the test that shows it
//     (compatibility_test.go).
package lint
