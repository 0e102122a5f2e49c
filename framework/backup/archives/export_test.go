package archives

// Most tests are in package archives_test, because their fixture imports this package.
const (
	MaxBootAhead = maxBootAhead
	MaxNumber    = maxNumber
)
