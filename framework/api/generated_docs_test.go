package api

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/access/audit"
	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/api/docsite/docstest"
	"github.com/dbbasic/station/framework/kernel"
)

// TestGeneratedDocs checks the list of operations and the documented request limits.
func TestGeneratedDocs(t *testing.T) {
	sections := map[string]string{}
	for _, op := range operations {
		i := slices.IndexFunc(operationTopics, func(topic operationTopic) bool { return topic.pattern.MatchString(op.pattern) })
		if i < 0 {
			t.Fatalf("%s matches none of the operationTopics", op.pattern)
		}
		sections[operationTopics[i].section] += documentOperation(op)
	}
	for _, topic := range operationTopics {
		docstest.Section(t, "docs/reference/http/operations.md", topic.section, sections[topic.section])
	}

	bodyTime := docstest.Duration(bodyGracePeriod) + ", plus 1 s per " + docstest.Size(minRate) + " received"
	docstest.Limits(t, "requests", []docstest.Limit{
		{"Time to send the request body", bodyTime, "`body_timeout` (408)"},
		{"Pause in the request body", docstest.Duration(maxSilence), "`body_timeout` (408)"},
		{"Fields in a query or form", docstest.Count(maxFields), "`too_large` (413)"},
		{"Files in a form", docstest.Count(maxParts), "`too_large` (413)"},
		{
			"Total size of the files in a form",
			docstest.Size(kernel.DefaultLimits().Files) + " (`limits.total_file_size`)", "`too_large` (413)",
		},
		{"`Content-Disposition` and `Content-Type` of a form's part", docstest.Size(maxPartHeaders), "`bad_form` (400)"},
		{"Name of an uploaded file", docstest.Size(maxName), "`bad_form` (400)"},
		{"Burst of requests from one visitor address", docstest.Count(burst) + " times `rate`", "Requests are delayed"},
		{"Delay of a request that exceeds `rate`", docstest.Duration(maxWait), "`rate_limit` (429)"},
		{"Tokens", docstest.Count(token.MaxTokens), "`too_many_tokens` (409)"},
		{"Audit entries per station", docstest.Count(audit.MaxEntries), "The busiest actor loses its oldest entries"},
		{"Console logins, and unused login links, per token", docstest.Count(token.MaxLogins), "The oldest one ends"},
		{"Body of a login request", docstest.Size(maxLoginBody), "`too_large` (413)"},
	})
	large := " over " + docstest.Size(smallBody)
	docstest.Limits(t, "transfers", []docstest.Limit{
		{"Concurrent uploads", docstest.Count(maxUploads), "`busy` (429)"},
		{"Concurrent downloads", docstest.Count(maxDownloads), "`busy` (429)"},
		{"Concurrent CSV exports", docstest.Count(maxExports), "`busy` (429)"},
		{"Concurrent exports of any kind, per token that cannot deploy", docstest.Count(exportsPerToken), "`busy` (429)"},
		{"Concurrent state queries through the API", docstest.Count(maxQueries), "Queries wait"},
		{"Concurrent state queries per token, and for the local operator", docstest.Count(queriesPerToken), "Queries wait"},
		{"Bodies" + large + " that are being received or sent", docstest.Size(maxDisk), "`busy` (429)"},
		{"… from or to one visitor address", docstest.Size(diskPerClient) + ", or twice `max_body` if that is more", "`busy` (429)"},
		{"Memory for the headers, bodies and fields of unfinished calls", docstest.Size(maxMemory), "`busy` (429)"},
		{"… from one visitor address", docstest.Size(memoryPerClient) + ", or 4 times `max_body` if that is more", "`busy` (429)"},
		{
			"Files in forms whose calls have not ended",
			docstest.Size(maxStaged) + ", or " + docstest.Count(stagedForms) + " times `limits.total_file_size` if that is more",
			"`busy` (429)",
		},
		{"… from one visitor address", docstest.Size(kernel.DefaultLimits().Files) + " (`limits.total_file_size`)", "`busy` (429)"},
		{"Open change feed streams", docstest.Count(maxStreams), "`busy` (429)"},
		{"Open change feed streams per token that cannot deploy", docstest.Count(streamsPerToken), "`busy` (429)"},
	})
}

// operationTopic assigns operations to a generated section of the page.
type operationTopic struct {
	section string
	pattern *regexp.Regexp
}

// operationTopics is searched in order, and the first match wins.
var operationTopics = []operationTopic{
	{"cluster", regexp.MustCompile(`/api/cluster/`)},
	{"deployments", regexp.MustCompile(`/api/(deployments|sources)\b`)},
	{"backup", regexp.MustCompile(`/api/(backups?|restore)\b`)},
	{"tokens", regexp.MustCompile(`/api/(tokens|me|login|logout)\b`)},
	{"source", regexp.MustCompile(`/(source|modules|versions|diff|rollback|test)\b`)},
	{"data", regexp.MustCompile(`/(state|files)\b`)},
	{"calls", regexp.MustCompile(`/(calls|try|jobs)$`)},
	{"monitoring", regexp.MustCompile(`/(logs|audit|stats|changes|health|losses|metrics|plugins)\b`)},
	{"objects", regexp.MustCompile(`/api/(objects|host)`)},
	{"console", regexp.MustCompile(` /$|/console/|/openapi`)},
}

func documentOperation(op operation) string {
	var details strings.Builder
	if slices.Contains(token.Rights, token.Right(op.needs)) {
		fmt.Fprintf(&details, "- Required right: `%s`\n", op.needs)
	}
	if action := op.auditAction(); action != "" {
		fmt.Fprintf(&details, "- Audit action: `%s`\n", action)
	}
	var names []string
	for _, name := range op.params.names() {
		text := "`" + name + "`"
		if name == op.required {
			text += " (required)"
		}
		names = append(names, text)
	}
	switch {
	case op.otherParams && len(names) == 0:
		names = append(names, "any name")
	case op.otherParams:
		names = append(names, "and any log field")
	}
	if len(names) > 0 {
		fmt.Fprintf(&details, "- Query parameters: %s\n", strings.Join(names, ", "))
	}
	if op.body != nil && op.body != noBody {
		details.WriteString(documentBody(op.body))
	}
	return strings.TrimSpace(fmt.Sprintf("### `%s`\n\n%s.\n\n%s", op.pattern, op.summary, &details)) + "\n\n"
}

func documentBody(body *content) string {
	text := "- Request body: "
	if body.optional {
		text = "- Request body (optional): "
	}
	switch {
	case body == rawBody:
		return text + "any content type\n"
	case body.schema == nil:
		return text + "`" + body.mediaType + "`\n"
	case body.schema.Kind() != reflect.Struct:
		return text + "any JSON value\n"
	}
	text += "a JSON object with these fields\n"
	for _, field := range reflect.VisibleFields(body.schema) {
		if field.Anonymous {
			continue
		}
		name, optional := apitypes.FieldName(field)
		about := jsonTypeName(field.Type)
		if !optional {
			about += ", required"
		}
		text += fmt.Sprintf("  - `%s` (%s)\n", name, about)
	}
	return text
}

func jsonTypeName(t reflect.Type) string {
	schema := schemas{}.of(t)
	if name, ok := schema["type"].(string); ok {
		return name
	}
	if schema["$ref"] != nil {
		return "object"
	}
	return "any JSON value"
}
