// Package simulation has only tests. They run the real dispatcher, host and planner in virtual time, on a model of
// Mesos' allocator and of Spark's drivers. The scenarios in testdata are the planner's specification.
package simulation
