package frameworkid

// OwnerCheckMessage is the message of the dispatcher's framework after a restore or a recovery, until the leader has subscribed,
// yielded or failed to reach Mesos. It is stored, so it never changes.
const OwnerCheckMessage = "checking that no other cluster owns the framework; this can take some seconds"
