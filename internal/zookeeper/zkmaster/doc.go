// Package zkmaster finds the leading Mesos master in ZooKeeper.
//
// Masters elect their leader with ephemeral sequential nodes below the path of a zk:// URL, and the node with the
// lowest number is the leader's. A node such as json.info_0000000012 contains a MasterInfo in JSON. A node such as
// info_0000000011, from a master before Mesos 0.24, contains the same message as protobuf. Other nodes, such as those
// of Mesos' replicated log, are ignored.
//
// [New] creates a [Detector] for the Detector field of mesosutil/scheduler.Config.
package zkmaster
