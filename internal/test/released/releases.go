package released

import (
	"slices"
	"time"
)

// Release is a release, and what a test needs to know to open its [Data].
type Release struct {
	Commit     string
	CommandSet uint32
	RaftPorts  [3]int         // of n1, n2 and n3 on 127.0.0.1
	Stopped    time.Time      // when its data was complete; zero if the data has no schedules
	Queues     map[string]int // the priorities that its nodes declared
	Folders    []string       // what its data has besides the dispatcher's; see [Folder]
}

// All lists the releases, oldest first. The Makefile reads the last commit from here.
var All = []Release{
	{Commit: "34241c1", CommandSet: 2, RaftPorts: [3]int{39451, 35531, 44777}, Folders: []string{"shuffle-registrations"}},
	{Commit: "6c9dbbc", CommandSet: 5, RaftPorts: [3]int{47959, 38269, 47535}},
	{
		Commit: "87dd0c1", CommandSet: 6, RaftPorts: [3]int{47185, 60953, 58345},
		Stopped: time.Date(2026, 12, 25, 23, 30, 0, 0, time.UTC),
		Folders: []string{"replicate"},
	},
	{
		Commit: "ef7ea87", CommandSet: 7, RaftPorts: [3]int{53761, 36665, 58797},
		Stopped: time.Date(2026, 12, 26, 23, 45, 0, 0, time.UTC), Queues: map[string]int{"etl": 5},
		Folders: []string{"replicate", "replicate-jobs"},
	},
	{
		Commit: "4242cae", CommandSet: 8, RaftPorts: [3]int{60617, 59267, 48997},
		Stopped: time.Date(2026, 12, 28, 4, 3, 49, 0, time.UTC), Queues: map[string]int{"etl": 5, "urgent": 10},
		Folders: []string{"shuffle-registrations", "replicate-timers", "replicate-tasks"},
	},
	{
		Commit: "f0d0a8a", CommandSet: 9, RaftPorts: [3]int{33237, 50313, 44399},
		Stopped: time.Date(2026, 12, 30, 10, 37, 30, 0, time.UTC), Queues: map[string]int{"etl": 5, "urgent": 10},
		Folders: []string{"shuffle-registrations", "replicate-timers", "replicate-tasks", "replicate-kinds", "recovered", "retired"},
	},
	{
		Commit: "5260f7a", CommandSet: 10, RaftPorts: [3]int{23171, 23172, 23173},
		Stopped: time.Date(2027, 1, 1, 14, 47, 52, 0, time.UTC), Queues: map[string]int{"etl": 5, "urgent": 10},
		Folders: []string{
			"shuffle-registrations", "replicate-timers", "replicate-tasks", "replicate-kinds", "replicate-service", "recovered", "retired",
		},
	},
}

// Last is the latest release.
var Last = All[len(All)-1]

// Since returns the release at commit and all later ones.
func Since(commit string) []Release {
	return All[slices.IndexFunc(All, func(r Release) bool { return r.Commit == commit }):]
}
