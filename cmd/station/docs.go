package main

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/docsite"
)

// printDocs runs "station docs".
func printDocs(cmd *cobra.Command, args []string) error {
	site, err := docsite.Bundled()
	if err != nil {
		return err
	}
	switch {
	case cmd.Flags().Changed("search"):
		return searchDocs(cmd.OutOrStdout(), site, strings.Join(append([]string{cli.Text(cmd, "search")}, args...), " "))
	case len(args) == 0:
		return listTopics(cmd.OutOrStdout(), site)
	}
	topic := strings.Join(args, " ")
	pages := site.Lookup(topic)
	if len(pages) == 0 {
		return unknownTopic(site, topic)
	}
	if _, err := io.WriteString(cmd.OutOrStdout(), pages[0].Markdown); err != nil {
		return err
	}
	for _, other := range pages[1:] {
		fmt.Fprintf(cmd.ErrOrStderr(), "See also: station docs %s (%s)\n", site.Topic(other), other.Section)
	}
	return nil
}

func listTopics(out io.Writer, site *docsite.Site) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, section := range site.Sections {
		fmt.Fprintln(w, section.Title)
		for _, page := range section.Pages {
			fmt.Fprintf(w, "  %-20s\t%s\n", site.Topic(page), page.Summary)
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, `Run "station docs TOPIC" to read a page, or "station docs --search WORDS" to find one.`)
	return w.Flush()
}

func searchDocs(out io.Writer, site *docsite.Site, query string) error {
	if strings.TrimSpace(query) == "" {
		return cli.Usage(`--search needs at least one word, as in "station docs --search cookies"`)
	}
	results := site.Search(query)
	if len(results) == 0 {
		return cli.Exit(cli.NotFound, fmt.Errorf(`no page matches %q; try fewer words, or run "station docs" to list the topics`, query))
	}
	for _, result := range results {
		title := result.Page.Title
		if result.Heading.Text != "" {
			title += " > " + result.Heading.Text
		}
		topic := cli.Painting(out).In(cli.Cyan, site.Topic(result.Page))
		if _, err := fmt.Fprintf(out, "%s: %s\n  %s\n", topic, title, result.Excerpt); err != nil {
			return err
		}
	}
	return nil
}

// unknownTopic returns the error for a topic that has no page. It suggests the best search results.
func unknownTopic(site *docsite.Site, topic string) error {
	var topics []string
	results := site.Search(topic)
	for _, result := range results[:min(len(results), 3)] {
		topics = append(topics, site.Topic(result.Page))
	}
	hint := `run "station docs" to list the topics`
	if len(topics) > 0 {
		hint = "related topics: " + strings.Join(topics, ", ")
	}
	return cli.Exit(cli.NotFound, fmt.Errorf("unknown topic %q; %s", topic, hint))
}

// completeTopics provides shell completion for "station docs".
func completeTopics(_ *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	site, err := docsite.Bundled()
	if err != nil || len(args) > 0 {
		return nil, cobra.ShellCompDirectiveError
	}
	var topics []cobra.Completion
	for _, page := range site.Pages {
		topics = append(topics, cobra.CompletionWithDesc(site.Topic(page), page.Summary))
	}
	return topics, cobra.ShellCompDirectiveNoFileComp
}
