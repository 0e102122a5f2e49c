package textutil

import "fmt"

// Size formats a number of bytes without rounding, in the largest unit that divides the number evenly:
// "64 MiB", "1536 KiB" or "1000 bytes".
func Size(bytes int64) string {
	unit := "bytes"
	for _, larger := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if bytes == 0 || bytes%1024 != 0 {
			break
		}
		bytes, unit = bytes/1024, larger
	}
	return fmt.Sprintf("%d %s", bytes, unit)
}
