package replication

// Request paths whose responses the tests drop: branch offers and catch-up requests.
const (
	BranchPath = offerPath
	PartPath   = partPath
)
