// Package e2e tests the program from the point of view of its users. It is built once
// (with the race detector if the tests use it), run as processes, killed, stopped,
// cut off, and used over HTTP and by the real spark-submit, with the embedded Mesos
// and a real one. The package contains only tests.
//
// Files whose names begin with harness_ have what the tests share, and no tests of the program. Each other file has the tests
// of one subject.
//
// Failures are tested on the configurations that users run: the defaults of `ha-dispatcher dev`, and the setup in
// docs/installation.md with TLS, tokens and a port for spark-submit (harness_install_test.go). Tests of a single feature
// may use other settings. Settings that make rare events more likely, such as frequent snapshots and small logs,
// are used in internal/testcluster/simulation, which combines them with the same faults.
//
// The drivers are shell commands, or applications that get their executors from the nodes;
// harness_spark_test.go plays Spark for the latter. Each records its task, its process and the time in a
// journal file, when it starts and when it ends. The tests compare the
// journal with what clients were told and what the nodes report: nothing acknowledged
// may be missing, nothing may have run twice, and nothing refused may have run at
// all.
//
// # Campaigns
//
// `make robustness` runs a plan of random faults, derived from a seed, against a
// cluster whose nodes have their own hosts. The faults are a table in
// robustness_faults_test.go; to add one, write a function that starts it and returns
// a function that ends it. A plan has rounds, half of them for each installation. In each, several faults overlap, then
// all end, and the cluster must recover by itself. The clients' observations of each
// driver must also be linearizable.
//
// A bug found by a campaign gets a test where it is cheapest to trigger, usually in
// raftstore or internal/testcluster.
package e2e
