package stationlib

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/url"
	"path"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// listOption returns the items of a list option. It returns nil for both nil and json.null.
func listOption(L *lua.LState, function, option string, v lua.LValue) []lua.LValue {
	if v == lua.LNil || v == luavalue.Null {
		return nil
	}
	t, ok := v.(*lua.LTable)
	if !ok {
		L.RaiseError("%s: %s must be a list, not %s", function, option, luavalue.TypePhrase(v))
	}
	var items []lua.LValue
	for key, _ := engine.Next(L, t, lua.LNil); key != lua.LNil; key, _ = engine.Next(L, t, key) {
		item := t.RawGetInt(len(items) + 1)
		if item == lua.LNil {
			L.RaiseError("%s: %s must be a list, not a table with named keys or gaps", function, option)
		}
		engine.ReserveMemory(L, engine.ItemBytes)
		items = append(items, item)
	}
	return items
}

// attachments returns the files in an email's attachments option or a request's files option. The more parameter lists additional keys that
// an item may have.
func (s *Runtime) attachments(L *lua.LState, function, option string, v lua.LValue, more ...string) (all []outgoing.Attachment) {
	items := listOption(L, function, option, v)
	if len(items) > outgoing.MaxAttachments {
		L.RaiseError("%s: %s can have at most %d items, got %d", function, option, outgoing.MaxAttachments, len(items))
	}
	for i, item := range items {
		where := fmt.Sprintf("%s: %s[%d]", function, option, i+1)
		t, ok := item.(*lua.LTable)
		if !ok {
			L.RaiseError("%s must be a table such as { file = \"invoice.pdf\" }, not %s", where, luavalue.TypePhrase(item))
		}
		onlyOptions(L, where, t, append(more, "file", "content", "filename", "type")...)
		all = append(all, s.attachment(L, where, t))
	}
	return all
}

// attachment converts one item of a list of attachments. where names the item in error messages.
func (s *Runtime) attachment(L *lua.LState, where string, t *lua.LTable) outgoing.Attachment {
	text := func(name string) string { return textOption(L, where, name, t.RawGetString(name)) }
	a := outgoing.Attachment{Field: text("field"), Filename: text("filename")}
	file, content, storedType := text("file"), t.RawGetString("content"), ""
	switch {
	case (file == "") == (content == lua.LNil):
		L.RaiseError("%s needs either file (the name of a stored file) or content (a string)", where)
	case file != "":
		a.Content, storedType = s.storedFile(L, where, file)
		a.Filename = cmp.Or(a.Filename, path.Base(file))
	case a.Filename == "":
		L.RaiseError("%s needs a filename for its content", where)
	default:
		a.Content = outgoing.Plain(textOf(L, where, "content", content))
	}
	a.Type = cmp.Or(text("type"), outgoing.TypeOf(a.Filename, storedType))
	size := a.Content.Size() + len(a.Field)
	engine.Charge(L, size/16)
	engine.Reserve(L, size)
	return a
}

// storedFile returns a reference to the current content of a file, and the file's media type. It raises an error if the file
// does not exist.
func (s *Runtime) storedFile(L *lua.LState, function, name string) (outgoing.Text, string) {
	engine.Charge(L, 64)
	f := s.findFile(L, name)
	if f == nil {
		L.RaiseError("%s: there is no file '%s'; store it with files.put first", function, textutil.Clip(name, storage.MaxFileName))
	}
	return outgoing.Text{{File: &outgoing.File{Name: f.Name, Hash: f.Hash, Size: f.Size}}}, f.Type
}

// opener returns a function that opens the files in t as the call currently sees them, including files that the call has not yet committed.
func (s *Runtime) opener(L *lua.LState, t outgoing.Text) outgoing.FileSource {
	hashes, openers := map[string]string{}, map[string]model.Opener{}
	for _, reference := range t.Files() {
		if f := s.findFile(L, reference.Name); f != nil {
			hashes[f.Name], openers[f.Name] = f.Hash, s.Object.Opener(f.Name, "")
		}
	}
	return func(ctx context.Context, name string) (string, io.ReadCloser, error) {
		if openers[name] == nil {
			return "", nil, errs.New(errs.NotFound, "", "There is no file %q.", name)
		}
		content, err := openers[name](ctx)
		return hashes[name], content, err
	}
}

// readInTest returns t as a string, with the content of its files filled in. The test fails if a file has been changed or deleted.
func readInTest(L *lua.LState, t outgoing.Text, open outgoing.FileSource) string {
	for _, f := range t.Files() {
		engine.Reserve(L, int(f.Size))
	}
	text, err := t.ReadAll(context.Background(), open) // a test's files are in memory
	if err != nil {
		L.RaiseError("%s", err)
	}
	return text
}

// attachmentRows returns attachments in the form that a test.answer function receives.
func attachmentRows(L *lua.LState, all []outgoing.Attachment, open outgoing.FileSource) *lua.LTable {
	rows := luavalue.NewArray(L, len(all))
	for _, a := range all {
		row := map[string]lua.LValue{
			"filename": lua.LString(a.Filename), "type": lua.LString(a.Type), "content": lua.LString(readInTest(L, a.Content, open)),
		}
		if a.Field != "" {
			row["field"] = lua.LString(a.Field)
		}
		rows.Append(engine.Record(L, row))
	}
	return rows
}

// addForm sets the form and files fields of the request that a test.answer function receives, if the body is a form. A script may
// send a malformed form, in which case the fields hold only what could be parsed.
func addForm(L *lua.LState, request *lua.LTable, contentType, body string) {
	var fields []model.Field
	var files []outgoing.Attachment
	switch media, parameters, _ := mime.ParseMediaType(contentType); media {
	case "application/x-www-form-urlencoded":
		values, _ := url.ParseQuery(body)
		for name, list := range values {
			for _, value := range list {
				fields = append(fields, model.Field{Name: name, Value: value})
			}
		}
	case "multipart/form-data":
		engine.Reserve(L, len(body))
		fields, files = parseMultipart(body, parameters["boundary"])
	default:
		return
	}
	request.RawSetString("form", lists(L, fields))
	request.RawSetString("files", attachmentRows(L, files, nil))
}

// parseMultipart returns the parts of a multipart form, up to the first malformed part.
func parseMultipart(body, boundary string) (fields []model.Field, files []outgoing.Attachment) {
	r := multipart.NewReader(strings.NewReader(body), boundary)
	for {
		part, err := r.NextRawPart()
		if err != nil {
			return fields, files
		}
		content, err := io.ReadAll(part)
		switch {
		case err != nil:
			return fields, files
		case part.FileName() == "":
			fields = append(fields, model.Field{Name: part.FormName(), Value: string(content)})
		default:
			files = append(files, outgoing.Attachment{
				Field:    part.FormName(),
				Filename: part.FileName(),
				Type:     part.Header.Get("Content-Type"),
				Content:  outgoing.Plain(string(content)),
			})
		}
	}
}
