// Package crypt encrypts a node's data at rest. It reads the operator's keys into a Keyring, which encrypts log entries
// individually with AES-GCM, and snapshots, archives and temporary files as age streams.
package crypt
