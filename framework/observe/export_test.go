package observe

const (
	CriticalErrors = criticalErrors
	LogOverlap     = logOverlap
)

var ErrorReason = (*Views).errorReason

// Backdate returns a cursor that was issued some seconds earlier.
func Backdate(text string, seconds int64) (string, error) {
	c, err := parseCursor(text)
	c.time -= seconds
	return c.String(), err
}
