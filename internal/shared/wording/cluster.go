package wording

// StateDiffersAdvice is the advice for a node whose state differs.
const StateDiffersAdvice = `follow the runbook "Repair a node whose state differs"`
