package docsite

import (
	"cmp"
	"math"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/kljensen/snowball/english"
	"github.com/yuin/goldmark/ast"
	table "github.com/yuin/goldmark/extension/ast"
)

const (
	maxResults   = 20
	maxTerms     = 10
	maxQuery     = 200 // bytes
	excerptWords = 24
)

// cellSeparator separates the cells of a table row in a passage.
const cellSeparator = " · "

// Result is a page that matches a search.
type Result struct {
	Page    *Page
	Heading Heading // the best matching section; the zero value means the top of the page
	Excerpt string  // plain text around the first match in that section

	score float64
}

// URL returns the path and fragment at which the console serves the result.
func (r Result) URL() string {
	if r.Heading.Anchor == "" {
		return r.Page.URL()
	}
	return r.Page.URL() + "#" + r.Heading.Anchor
}

// Search returns up to 20 pages that contain every word of the query, best first. A word matches the start of a word in
// the text, or a word with the same Porter2 stem, ignoring case. So "sched" finds "schedule" and "retry" finds "retries", but
// "ttl" does not find "little". The query is truncated to 10 words and 200 bytes.
func (s *Site) Search(query string) []Result {
	terms := searchTerms(query)
	if len(terms) == 0 {
		return nil
	}
	var results []Result
	for _, page := range s.Pages {
		if result, ok := searchPage(page, terms); ok {
			results = append(results, result)
		}
	}
	return ranked(results)
}

// SearchAny is like Search, but splits names such as "os.time" into words and returns the pages that contain at least one of the words.
// Pages that contain more of the words rank higher.
func (s *Site) SearchAny(query string) []Result {
	terms := searchTerms(strings.NewReplacer(".", " ", "_", " ").Replace(query))
	var results []Result
	for _, page := range s.Pages {
		present := slices.DeleteFunc(slices.Clone(terms), func(term string) bool { return !page.contains(term) })
		if len(present) == 0 {
			continue
		}
		result, _ := searchPage(page, present)
		result.score *= float64(len(present))
		results = append(results, result)
	}
	return ranked(results)
}

// ranked sorts results by score and returns the first maxResults.
func ranked(results []Result) []Result {
	slices.SortStableFunc(results, func(a, b Result) int { return cmp.Compare(b.score, a.score) })
	return results[:min(len(results), maxResults)]
}

var (
	// searchTerm matches a word, or a name such as "state.get" or "max_body".
	searchTerm = regexp.MustCompile(`[\pL\pN]+(?:[._][\pL\pN]+)*`)
	// callArguments matches the arguments in a pasted function call, which a page would not contain.
	callArguments = regexp.MustCompile(`\b[({].*[)}]`)
)

// searchTerms splits a query into lower-case terms. It drops stop words such as "how" and "the", unless nothing else remains.
func searchTerms(query string) []string {
	query = strings.ToLower(query[:min(len(query), maxQuery)])
	terms := searchTerm.FindAllString(callArguments.ReplaceAllString(query, " "), maxTerms)
	if significant := slices.DeleteFunc(slices.Clone(terms), english.IsStopWord); len(significant) > 0 {
		return significant
	}
	return terms
}

// searchPage scores a page by its title and its best section. It reports false if a term is missing from the page.
func searchPage(page *Page, terms []string) (Result, bool) {
	passages := page.passages()
	titleScore := 0.0
	for _, term := range terms {
		if !page.contains(term) {
			return Result{}, false
		}
		titleScore += float64(6*min(count(page.Title, term), 1) + 3*min(count(page.Summary, term), 1))
	}
	if slices.Equal(searchTerms(page.Title), terms) || path.Base(page.Path) == strings.Join(terms, "-") {
		titleScore += 20
	}
	best, bestScore := passages[0], 0.0
	for _, p := range passages {
		if score := p.score(terms); score > bestScore {
			best, bestScore = p, score
		}
	}
	result := Result{Page: page, Excerpt: excerpt(best.text, terms), score: titleScore + bestScore}
	if best.heading.Level > 1 {
		result.Heading = best.heading
	}
	return result, true
}

// contains reports whether a term occurs in the page's title, summary or text.
func (p *Page) contains(term string) bool {
	inPassage := func(p passage) bool { return count(p.heading.Text, term)+count(p.text, term) > 0 }
	return count(p.Title+" "+p.Summary, term) > 0 || slices.ContainsFunc(p.passages(), inPassage)
}

// passage is the plain text from one heading to the next.
type passage struct {
	heading Heading
	text    string // one line per paragraph, table row or code block; code comes last, because prose makes better excerpts
}

// passages splits the document at its headings. It always returns at least one passage.
func (d *Document) passages() []passage {
	var passages []passage
	var heading Heading
	var prose, code []string
	flush := func() {
		passages = append(passages, passage{heading: heading, text: strings.Join(append(prose, code...), "\n")})
		prose, code = nil, nil
	}
	headings := d.Headings
	walk(d.root, func(node ast.Node) {
		switch node.Kind() {
		case ast.KindHeading:
			if node != d.root.FirstChild() {
				flush()
			}
			heading, headings = headings[0], headings[1:]
		case ast.KindParagraph, ast.KindTextBlock:
			prose = append(prose, d.plainText(node))
		case table.KindTableRow:
			var cells []string
			for cell := node.FirstChild(); cell != nil; cell = cell.NextSibling() {
				cells = append(cells, d.plainText(cell))
			}
			prose = append(prose, strings.Join(cells, cellSeparator))
		case ast.KindFencedCodeBlock:
			code = append(code, d.plainText(node))
		}
	})
	flush()
	return passages
}

// score rates how well the passage matches. It rewards each matching term, terms in the heading, and an exact phrase match.
// Repeated occurrences of a term add progressively less.
func (p passage) score(terms []string) float64 {
	score := 0.0
	for _, term := range terms {
		if count(p.heading.Text, term) > 0 {
			score += 4
		}
		if n := count(p.text, term); n > 0 {
			score += 2 + math.Log(float64(n))
		}
	}
	if len(terms) > 1 && count(p.heading.Text+" "+p.text, strings.Join(terms, " ")) > 0 {
		score += 4
	}
	return score
}

// count returns the number of places in text where the lower-case term starts a word, or where a word has the term's stem.
func count(text, term string) int {
	text = strings.ToLower(text)
	start := term[:min(len(term), 3)] // a cheap prefilter: stemming is slow and rarely changes a word's first letters
	n := 0
	for offset := 0; ; offset += len(start) {
		i := strings.Index(text[offset:], start)
		if i < 0 {
			return n
		}
		offset += i
		if before, _ := utf8.DecodeLastRuneInString(text[:offset]); isWordRune(before) {
			continue
		}
		rest := text[offset:]
		word := rest[:len(rest)-len(strings.TrimLeftFunc(rest, isWordRune))]
		if strings.HasPrefix(rest, term) || english.Stem(word, true) == english.Stem(term, true) {
			n++
		}
	}
}

// excerpt returns the words around the first match in the line of text that matches the most terms.
func excerpt(text string, terms []string) string {
	matches := func(s string) (n int) {
		for _, term := range terms {
			n += min(count(s, term), 1)
		}
		return n
	}
	line := slices.MaxFunc(strings.Split(text, "\n"), func(a, b string) int { return matches(a) - matches(b) })
	words := strings.Fields(line)
	first := slices.IndexFunc(words, func(word string) bool { return matches(word) > 0 })
	start := max(0, min(first-excerptWords/3, len(words)-excerptWords))
	end := min(len(words), start+excerptWords)
	line = strings.Join(words[start:end], " ")
	if start > 0 {
		line = "… " + line
	}
	if end < len(words) {
		line += " …"
	}
	return line
}
