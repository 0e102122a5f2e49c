package observe

const (
	CriticalErrors = criticalErrors
	LogOverlap     = logOverlap
)

var ErrorReason = (*Views).errorReason

// Backdate returns the cursor as if it had been issued the given number of seconds earlier.
func Backdate(text string, seconds int64) (string, error) {
	c, err := parseCursor(text)
	c.time -= seconds
	return c.String(), err
}
