// Package docs prints the bundled documentation as text, for "station docs" and for the docs tool of "station mcp".
package docs

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/docsite"
)

// maxPartialMatches is the maximum number of results for a search that matches only some of the words.
const maxPartialMatches = 8

// Query selects what Print prints. The zero value selects the list of topics.
type Query struct {
	Topic    string // a page, PAGE#SECTION, or the name of a Lua function
	Search   bool   // search for the words in Topic
	Sections bool   // list the page's sections instead of printing the page
}

// Print writes the documentation that q selects to out and writes any accompanying remarks to notes.
func Print(out, notes io.Writer, q Query) error {
	site, err := docsite.Bundled()
	if err != nil {
		return err
	}
	p := printer{site: site, out: out, notes: notes}
	switch {
	case q.Sections && (q.Search || q.Topic == ""):
		return cli.Usage(`--sections needs a topic and no search, as in "station docs limits --sections"`)
	case q.Search:
		return p.search(q.Topic)
	case q.Topic == "":
		return p.topics()
	}
	topic, anchor, _ := strings.Cut(q.Topic, "#")
	pages := site.Lookup(topic)
	if len(pages) == 0 {
		page, heading := site.Function(topic)
		if page == nil {
			return p.unknownTopic(topic)
		}
		if !q.Sections {
			return p.function(page, heading, topic)
		}
		pages = []*docsite.Page{page}
	}
	switch {
	case q.Sections:
		return p.sections(pages[0])
	case anchor != "":
		return p.section(pages, anchor)
	}
	if _, err := io.WriteString(out, pages[0].Markdown); err != nil {
		return err
	}
	for _, other := range pages[1:] {
		fmt.Fprintf(notes, "See also: station docs %s (%s)\n", site.Topic(other), other.Section)
	}
	return nil
}

type printer struct {
	site       *docsite.Site
	out, notes io.Writer
}

func (p printer) topics() error {
	w := tabwriter.NewWriter(p.out, 0, 0, 2, ' ', 0)
	for _, section := range p.site.Sections {
		if section.Opens != "" {
			fmt.Fprintf(w, "%s\n\n", strings.ToUpper(section.Opens))
		}
		fmt.Fprintln(w, section.Title)
		for _, page := range section.Pages {
			fmt.Fprintf(w, "  %-20s\t%s\n", p.site.Topic(page), page.Summary)
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, `Run "station docs TOPIC" to read a page, or "station docs --search WORDS" to find one.`)
	fmt.Fprintln(w, `To read part of a page, use TOPIC#SECTION or the name of a function, such as state.find.`)
	return w.Flush()
}

// sections lists a page's sections, indented by level.
func (p printer) sections(page *docsite.Page) error {
	w := tabwriter.NewWriter(p.out, 0, 0, 2, ' ', 0)
	for _, part := range page.Parts() {
		indent := strings.Repeat("  ", max(part.Level-2, 0))
		fmt.Fprintf(w, "%s%s\t%s\n", indent, p.address(page, part.Heading), cli.Size(int64(len(part.Markdown))))
	}
	return w.Flush()
}

// section prints the section with the given anchor from the first page that has one. The anchor may use spaces in place of hyphens.
func (p printer) section(pages []*docsite.Page, anchor string) error {
	anchor = strings.Join(strings.Fields(strings.ToLower(anchor)), "-")
	for _, page := range pages {
		parts := page.Parts()
		i := slices.IndexFunc(parts, func(part docsite.Part) bool { return part.Anchor == anchor })
		if i < 0 {
			continue
		}
		if _, err := io.WriteString(p.out, parts[i].Markdown); err != nil {
			return err
		}
		fmt.Fprintln(p.notes, "This is a section of: station docs", p.site.Topic(page))
		return nil
	}
	const format = `%q has no section %q; run "station docs %[1]s --sections" to list its sections`
	return cli.Exit(cli.NotFound, fmt.Errorf(format, p.site.Topic(pages[0]), anchor))
}

// function prints the section that describes a function, followed by the page's other sections that mention the function.
func (p printer) function(page *docsite.Page, heading docsite.Heading, name string) error {
	parts := page.Parts()
	own := page.Markdown
	if i := slices.IndexFunc(parts, func(part docsite.Part) bool { return part.Anchor == heading.Anchor }); i >= 0 {
		own = parts[i].Markdown
	}
	text := own
	mention := regexp.MustCompile(`\b` + regexp.QuoteMeta(name) + "[({`]")
	for _, part := range parts {
		overlaps := strings.Contains(part.Markdown, own) || strings.Contains(text, part.Markdown) // a part includes its subsections
		if !overlaps && mention.MatchString(part.Markdown) {
			text += "\n" + part.Markdown
		}
	}
	if _, err := io.WriteString(p.out, text); err != nil {
		return err
	}
	fmt.Fprintln(p.notes, "This is an excerpt from: station docs", p.site.Topic(page))
	return nil
}

// address returns the topic name that a user passes to print the section under a heading.
func (p printer) address(page *docsite.Page, heading docsite.Heading) string {
	if heading.Level <= 1 {
		return p.site.Topic(page)
	}
	return p.site.Topic(page) + "#" + heading.Anchor
}

func (p printer) search(query string) error {
	if strings.TrimSpace(query) == "" {
		return cli.Usage(`--search needs at least one word, as in "station docs --search cookies"`)
	}
	results := p.site.Search(query)
	if len(results) == 0 {
		results = p.site.SearchAny(query)
		if len(results) == 0 {
			const format = `no page matches %q; try other words, or run "station docs" to list the topics`
			return cli.Exit(cli.NotFound, fmt.Errorf(format, query))
		}
		results = results[:min(len(results), maxPartialMatches)]
		fmt.Fprintln(p.notes, "No page contains all of these words. The listed pages contain some of them.")
	}
	for _, result := range results {
		title := result.Page.Title
		if result.Heading.Text != "" {
			title += " > " + result.Heading.Text
		}
		topic := cli.Painting(p.out).In(cli.Cyan, p.address(result.Page, result.Heading))
		if _, err := fmt.Fprintf(p.out, "%s: %s\n  %s\n", topic, title, result.Excerpt); err != nil {
			return err
		}
	}
	return nil
}

// unknownTopic returns the error for a topic that has no page. It suggests the best search results.
func (p printer) unknownTopic(topic string) error {
	results := p.site.Search(topic)
	if len(results) == 0 {
		results = p.site.SearchAny(topic)
	}
	var topics []string
	if library, _, _ := strings.Cut(topic, "."); len(p.site.Lookup(library)) > 0 { // a function that does not exist
		topics = append(topics, library)
	}
	for _, result := range results[:min(len(results), 3)] {
		if related := p.site.Topic(result.Page); !slices.Contains(topics, related) {
			topics = append(topics, related)
		}
	}
	hint := `run "station docs" to list the topics`
	if len(topics) > 0 {
		hint = "related topics: " + strings.Join(topics, ", ")
	}
	return cli.Exit(cli.NotFound, fmt.Errorf("unknown topic %q; %s", topic, hint))
}
