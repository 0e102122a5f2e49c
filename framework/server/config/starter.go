package config

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/dbbasic/station/sdk/plugin"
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
	return fmt.Appendf(nil, starter, written(plugin.String, project))
}

// written formats a value as HCL.
func written(t plugin.Type, text string) string {
	if t != plugin.String && t != plugin.Duration {
		return text // numbers, booleans and lists need no quoting
	}
	return strings.NewReplacer("${", "$${", "%{", "%%{").Replace(strconv.Quote(text))
}
