// Package mesosapi reads from the HTTP endpoints of a Mesos master and its agents.
//
//   - [Client] lists roles, tasks and agents through the operator API.
//   - [FileReader] reads the files in a task's sandbox.
//   - [FindFramework] looks up what the master knows about a framework, and a [Hook] does so before a scheduler client
//     subscribes.
package mesosapi
