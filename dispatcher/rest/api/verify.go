package api

// Verification is a comparison of the nodes' states.
type Verification struct {
	Index uint64         `json:"index"` // the log index at which the states were compared
	Nodes []NodeChecksum `json:"nodes"`
}

// NodeChecksum is one node's part in a Verification.
type NodeChecksum struct {
	ID       string `json:"id"`
	Voter    bool   `json:"voter"`
	Checksum string `json:"checksum,omitempty"` // the SHA-256 of its state, in hex
	Skipped  string `json:"skipped,omitempty"`  // why it was not compared
	// Differs means that a majority has another state, or that there are several states and none has a majority.
	Differs bool `json:"differs"`
}
