package framework

// Reason says why an offer is not used.
type Reason string

// The reasons, in the order in which they are checked.
const (
	ReasonStopping    Reason = "application is stopping"
	ReasonPaused      Reason = "every host is excluded"
	ReasonLimit       Reason = "executor limit reached"
	ReasonConstraints Reason = "unmet constraints"
	ReasonMaxCores    Reason = "reached spark.cores.max"
	ReasonCores       Reason = "too few cpus"
	ReasonMemory      Reason = "too little memory"
	ReasonGPUs        Reason = "too few gpus"
	ReasonMaxGPUs     Reason = "reached spark.mesos.gpus.max"
	ReasonResources   Reason = "too little of a custom resource"
	ReasonExcluded    Reason = "agent or host is excluded"
	ReasonMaintenance Reason = "agent goes down for maintenance"
	ReasonDropped     Reason = "launches did not reach the agent"
	ReasonPorts       Reason = "fixed ports are not offered"
	ReasonLocality    Reason = "waiting for a preferred host"
	ReasonBatch       Reason = "enough launches for one step"
)

// The reasons that apply only to fine-grained mode.
const (
	ReasonNoTask   Reason = "no task for it"
	ReasonLost     Reason = "its executor is gone"
	ReasonOther    Reason = "its executor was started with other settings"
	ReasonUnknown  Reason = "an executor from before is still there"
	ReasonExecutor Reason = "its executor cannot be described"
)
