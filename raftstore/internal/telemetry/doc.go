// Package telemetry passes the log messages and metrics of hashicorp/raft on to slog and Prometheus.
package telemetry
