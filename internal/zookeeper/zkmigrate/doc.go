// Package zkmigrate takes over the drivers that Spark's own dispatcher, the "old dispatcher", has stored in ZooKeeper.
//
// With spark.deploy.recoveryMode=ZOOKEEPER, that dispatcher stores serialized Java objects below
// /spark_mesos_dispatcher:
//
//	scheduler/frameworkId   the ID of its framework
//	driverQueue/<id>        a queued driver: its description
//	launchedDrivers/<id>    a launched driver: its description, task and agent
//	retryList/<id>          a supervised driver that waits for its next attempt
//
// [Run] reads this tree, imports it into a cluster, and reports the outcome for each driver. [MakePlan] is the step
// that decodes the tree, with [DecodeJava]. It quarantines the nodes that cannot be decoded, with their bytes,
// rather than drop them. Finished drivers are not in ZooKeeper, because the old dispatcher forgets them when it
// restarts. [PlanRollback] works out how to return to the old dispatcher. This package never writes to ZooKeeper.
//
// Only a new cluster can take over drivers. It does not subscribe to Mesos until the last driver has arrived, and then
// uses the framework ID of the old dispatcher. Mesos then hands it the running tasks, and no status update can arrive
// for a driver that the cluster doesn't know yet.
package zkmigrate
