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

// Example returns a configuration file that documents every setting of a station with the given bundled plugins. The
// storage options in set are active; all other settings are commented out and show their defaults. A commented-out
// setting starts with "#", and a comment with "# ".
func Example(storage, transport plugin.Info, set map[string]string) []byte {
	var b strings.Builder
	comment(&b, "", "The settings of a station. Those behind a # have their defaults: take away the # of those that you set. "+
		"Flags and variables such as STATION_DATA count before this file; \"station config show\" says what holds, and \"station config validate\" what is wrong. "+
		"Relative paths are relative to this file's folder.")
	b.WriteByte('\n')
	for _, o := range stationSettings {
		example(&b, "", o, nil)
		b.WriteByte('\n')
	}
	comment(&b, "", "Where objects are stored. A station has one storage.")
	exampleBlock(&b, storage, slices.Concat(storage.Options, pluginSettings), set)
	b.WriteByte('\n')
	comment(&b, "",
		"Where and how the station answers. There may be several transports, each with a block of its own. A plugin of another "+
			"author is a block with its name and its program.")
	listening := listenSetting
	listening.Default = DefaultListen
	exampleBlock(&b, transport, slices.Concat(plugin.Schema{listening}, servingSettings, optionsOf(transport), pluginSettings), nil)
	return []byte(b.String())
}

func exampleBlock(b *strings.Builder, i plugin.Info, settings plugin.Schema, set map[string]string) {
	mark := "#"
	if len(set) > 0 {
		mark = ""
	}
	fmt.Fprintf(b, "%s%s %q {\n", mark, i.Kind, i.Name)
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
