package replication

// What the tests lose the answers of: offers of branches, and the questions of copies that catch up.
const (
	BranchPath = offerPath
	PartPath   = partPath
)
