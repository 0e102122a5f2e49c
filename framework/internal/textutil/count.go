package textutil

import "fmt"

// Count formats a number followed by a noun with a regular plural, as in "1 key" or "2 keys".
func Count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
