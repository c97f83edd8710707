package logging

// This file has what the REST API and the node's log must agree on about audit lines.

// The log messages of audit lines. They are codes: scripts select the lines by them, so they never change.
const (
	// AuditChange marks a change or a snapshot. A blocked log makes such a line wait, and never drops it.
	AuditChange = "audit"
	// AuditAccess marks all other lines, such as those for downloads and rejected tokens.
	AuditAccess = "access"
)
