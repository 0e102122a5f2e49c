package docsite

import (
	"bytes"
	_ "embed"
	"html/template"
	"slices"
	"sync"
)

//go:embed page.html
var layoutSource string

var layout = sync.OnceValue(func() *template.Template { return template.Must(template.New("page").Parse(layoutSource)) })

// view is the data for the layout template. If Page is nil, the layout shows the search results for Query.
type view struct {
	Site           *Site
	Title          string
	Page           *Page
	Body           template.HTML
	Outline        []Heading
	Previous, Next *Page
	Query          string
	Results        []Result
	Missing        bool // the request was for a page that does not exist
}

// PageHTML returns the complete HTML document for a page.
func (s *Site) PageHTML(page *Page) ([]byte, error) {
	document := Parse(page.Markdown)
	body, err := document.html(page.File)
	if err != nil {
		return nil, err
	}
	v := view{
		Title:   page.Title,
		Page:    page,
		Body:    template.HTML(body),
		Outline: slices.DeleteFunc(document.Headings, func(h Heading) bool { return h.Level != 2 }),
	}
	i := slices.Index(s.Pages, page) // -1 for the home page, which precedes all others
	if i > 0 {
		v.Previous = s.Pages[i-1]
	}
	if i+1 < len(s.Pages) {
		v.Next = s.Pages[i+1]
	}
	return s.render(v)
}

// SearchHTML returns the HTML document with the search results for a query.
func (s *Site) SearchHTML(query string) ([]byte, error) {
	return s.render(view{Title: "Search results", Query: query, Results: s.Search(query)})
}

// NotFoundHTML returns the HTML document for a path that has no page. It suggests the pages that Lookup finds for the topic.
func (s *Site) NotFoundHTML(topic string) ([]byte, error) {
	v := view{Title: "Page not found", Missing: true}
	for _, page := range s.Lookup(topic) {
		v.Results = append(v.Results, Result{Page: page, Excerpt: excerpt(page.passages()[0].text, nil)})
	}
	return s.render(v)
}

func (s *Site) render(v view) ([]byte, error) {
	v.Site = s
	var b bytes.Buffer
	if err := layout().Execute(&b, v); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}
