// Package schedulequery reads schedules from the replicated state: it finds them, converts them to the messages of
// package api, lists what has become of each scheduled time, and describes their problems. The dispatcher, its HTTP
// interface and the web UI all use it.
package schedulequery
