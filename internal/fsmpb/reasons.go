package fsmpb

// PausedAgainReason says why a request to end an earlier pause is refused.
const PausedAgainReason = "that is not the current pause: the cluster may have been restored or paused again, and stays paused; " +
	"review it with 'ha-dispatcher cluster resume'"

// RetiredReason says why a cluster refuses requests after a rollback; see fsm.View.WhyRetired. It serves as a code in the
// results and responses of releases 0.6.0 to 0.8.0, and never changes.
const RetiredReason = "this cluster was retired by 'ha-dispatcher migrate --rollback'; use the old dispatcher, " +
	"or see 'ha-dispatcher cluster reinstate --help'"

// ReasonUnregistered is the Reason of an executor that was killed because it never registered with its driver.
// That counts as a failure. It is stored as a code, so it must not change.
const ReasonUnregistered = "it did not register with its driver in time"

// ExcludedByDriver is the reason of an exclusion from fsm.App.ExcludedHosts.
const ExcludedByDriver = "excluded by its driver"
