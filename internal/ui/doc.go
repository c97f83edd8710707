// Package ui serves the web pages of a dispatcher node: those of Spark's dispatcher, and more
// for operators.
//
// # Pages
//
//	/             capacity and results; failing drivers by cause, stuck ones, then the others
//	/drivers      all drivers, latest first, with search, filters and paging; failures by cause
//	/driver?id=   one driver with all attempts; also /driver/{id}
//	/timeline     when drivers waited, ran and failed
//	/schedules    schedules, with search and paging
//	/schedule?id= one schedule with its runs and their durations
//	/apps         applications in client mode
//	/app?id=      one application with its executors, their output, and why it gets no more of them
//	/queues       what queues and users hold against their limits, and what is waiting
//	/usage        what queues and users have used, by day
//	/agents       Mesos agents, with what is free and what runs there
//	/cluster      nodes, leader, framework, policy
//	/static/      style sheet, icon, scripts
//	/live         tells an open page whether it is out of date
//
// The pages of drivers and executors show live output, which they read from package rest.
//
// The page of a driver has all fields that Spark shows, with these differences: each attempt links to
// its own sandbox and history, while Spark always links to those of the first; the state is exact
// (FAILED, not FINISHED) and has a reason; and everything that matches spark.redaction.regex is
// hidden, while Spark shows passwords.
//
// # Any node
//
// Every node serves all pages from its own state, even without a leader, so they can be slightly
// outdated. Each page shows which node served it and whether that is the leader. Use
// ?consistency=linearizable for the latest state, which needs a leader.
//
// # Cost
//
// The cost of a page depends on the rows it shows, not on the number of drivers. A search stops
// after a limited number of drivers and offers to continue. The overview counts how the retained drivers
// ended; if there are many, all visitors share one count, which is renewed less often the more there are.
//
// # Sorting
//
// The heading of a column is a link that adds sort-TABLE=COLUMN to the address, or sort-TABLE=-COLUMN for
// the descending order. Drivers, schedules and agents are loaded one page at a time, so only that page is
// sorted, and the table says so.
//
// # Security
//
// This package changes nothing: the buttons on its pages send requests to package rest, and visitors
// get only those that their role and ownership allow. All text from submissions goes through html/template,
// and the Content-Security-Policy forbids inline code and other hosts. The pages work without JavaScript,
// and behind a reverse proxy under any path.
//
// The jobs of a private queue are shown only to its members, their owners and operators, but totals include them.
// Only rest.Server.GuardReads and GuardLivePages identify visitors, so without them, nobody sees such jobs.
package ui
