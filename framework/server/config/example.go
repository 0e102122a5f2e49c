package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/dbbasic/station/sdk/plugin"
)

// width is the line width of the comments in an example file.
const width = 96

// Example returns a settings file that documents every setting of a station with the given bundled plugins. The
// top-level settings and storage options in set are active; all others are commented out and show their defaults. A commented-out
// setting starts with "#", and a comment with "# ".
func Example(storage, transport plugin.Info, set map[string]string) []byte {
	var b strings.Builder
	comment(&b, "", "Station settings. Commented-out settings show their defaults. Uncomment a line to change it, "+
		"along with the first and last lines of any enclosing block. "+
		"Flags and environment variables such as STATION_DATA override this file. "+
		`Run "station config show" to see the effective settings, and "station config validate" to check for errors. `+
		"Relative paths are resolved against the folder that contains this file.")
	b.WriteByte('\n')
	for _, o := range stationSettings {
		example(&b, "", o, set)
		b.WriteByte('\n')
	}
	comment(&b, "", "The limits apply to each object. A size is a whole number of KiB, MiB, GiB or TiB. "+
		"In a cluster, use the same limits on all stations.")
	exampleBlock(&b, limitsBlock, limitSettings, nil)
	b.WriteByte('\n')
	comment(&b, "", "The history holds the earlier values of each object's keys. In a cluster, use the same settings on all stations.")
	exampleBlock(&b, historyBlock, historySettings, nil)
	b.WriteByte('\n')
	comment(&b, "", "Scheduled backups are off until you set a destination. In a cluster, use the same settings on all stations.")
	exampleBlock(&b, backupBlock, backupSettings, nil)
	b.WriteByte('\n')
	comment(&b, "", "The storage plugin stores the objects' data. A station has exactly one.")
	exampleBlock(&b, blockTitle(storage), slices.Concat(storage.Options, pluginSettings), set)
	b.WriteByte('\n')
	comment(&b, "", "A transport plugin accepts requests from clients. To run several transports, add a block for each. "+
		"To use a third-party plugin, add a block with its name and set program.")
	listening := listenSetting
	listening.Default = DefaultListen
	settings := slices.Concat(plugin.Schema{listening}, servingSettings, optionsOf(transport), pluginSettings)
	exampleBlock(&b, blockTitle(transport), settings, nil)
	b.WriteByte('\n')
	comment(&b, "", "The cluster plugin runs only in a cluster. Use the same plugin on all stations.")
	exampleBlock(&b, `cluster "raft"`, pluginSettings, nil)
	return []byte(b.String())
}

func blockTitle(i plugin.Info) string { return fmt.Sprintf("%s %q", i.Kind, i.Name) }

func exampleBlock(b *strings.Builder, title string, settings plugin.Schema, set map[string]string) {
	mark := "#"
	if len(set) > 0 {
		mark = ""
	}
	fmt.Fprintf(b, "%s%s {\n", mark, title)
	for n, o := range settings {
		if n > 0 {
			b.WriteByte('\n')
		}
		example(b, "  ", o, set)
	}
	b.WriteString(mark + "}\n")
}

func example(b *strings.Builder, indent string, o plugin.Option, set map[string]string) {
	mark, value := "#", o.Default
	if v, is := set[o.Name]; is {
		mark, value = "", v
	}
	comment(b, indent, o.Doc)
	fmt.Fprintf(b, "%s%s%s = %s\n", indent, mark, o.Name, written(o.Type, value))
}

// written formats a value as HCL.
func written(t plugin.Type, text string) string {
	if t != plugin.String && t != plugin.Duration {
		return text // numbers, booleans and lists need no quoting
	}
	return strings.NewReplacer("${", "$${", "%{", "%%{").Replace(strconv.Quote(text))
}

// comment writes text as a word-wrapped comment.
func comment(b *strings.Builder, indent, text string) {
	line := indent + "#"
	for word := range strings.FieldsSeq(text) {
		if len(line)+1+len(word) > width {
			b.WriteString(line + "\n")
			line = indent + "#"
		}
		line += " " + word
	}
	b.WriteString(line + "\n")
}
