package config

import (
	"fmt"
	"strconv"
	"strings"
)

const starter = `# Station settings. Restart the station after you change them.
# Run "station docs settings" to list all settings, and "station config show" to see their effective values.

# The name under which this project deploys its scripts.
project = %s

storage "tsv" {
  log_retention = "90d"
}
`

// Starter returns the settings file for a new project with the given name.
func Starter(project string) []byte {
	quoted := strings.NewReplacer("${", "$${", "%{", "%%{").Replace(strconv.Quote(project))
	return fmt.Appendf(nil, starter, quoted)
}
