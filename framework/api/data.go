package api

import (
	"context"
	"encoding/base64"
	"mime"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

func badCursor() error {
	return errs.New(errs.Invalid, "bad_cursor", "The cursor is invalid. Use the next_cursor value from the previous page.")
}

// cursorOf encodes a string as a URL-safe cursor.
func cursorOf(last string) string { return base64.RawURLEncoding.EncodeToString([]byte(last)) }

// textCursor decodes a cursor made by cursorOf. It returns "" if the parameter is missing.
func textCursor(p args) (string, error) {
	cursor, ok := p["cursor"]
	if !ok {
		return "", nil
	}
	after, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil || len(after) == 0 || !utf8.Valid(after) {
		return "", badCursor()
	}
	return string(after), nil
}

// state serves GET /api/objects/{id}/state. The cursor is the last key or group, encoded in base64.
func (x stateHandler) state(ctx context.Context, object id.Object, p args) (*apitypes.StatePage, error) {
	q := model.StateQuery{Object: object, Prefix: p["prefix"], Reverse: p["order"] == "desc", Delimiter: p["delimiter"]}
	key, one := p["key"]
	if one && len(p) > 1 {
		return nil, errs.New(errs.Invalid, "bad_parameter", `The parameter "key" cannot be combined with other parameters.`)
	}
	after, err := textCursor(p)
	if err != nil {
		return nil, err
	}
	q.After, q.Limit = after, p.number("limit", 0)
	if one {
		q.Prefix, q.Limit = key, 1 // an exact match sorts before all other keys with that prefix
	}
	page, more, err := x.Kernel.State(ctx, q)
	switch {
	case err != nil:
		return nil, err
	case one && (len(page) == 0 || page[0].Key != key):
		return nil, errs.New(errs.NotFound, "no_such_key", "The object's state has no key %q.", key)
	}
	response := &apitypes.StatePage{ObjectID: object}
	if q.Delimiter != "" {
		response.Groups = []apitypes.KeyGroup{}
	}
	expires := map[string]apitypes.Time{}
	for _, row := range page {
		if row.Count > 0 {
			response.Groups = append(response.Groups, apitypes.KeyGroup{Prefix: row.Key, Count: row.Count})
		} else {
			response.State = append(response.State, apitypes.KeyValue{Key: row.Key, Value: row.Value})
		}
		if !row.Expires.IsZero() {
			expires[row.Key] = apitypes.Time(row.Expires)
		}
	}
	if len(expires) > 0 {
		response.ExpiresAt = expires
	}
	if one {
		x.req.setETag(storage.Hash(page[0].Value))
	}
	if more && !one {
		response.NextCursor = cursorOf(page[len(page)-1].Key)
	}
	return response, nil
}

// setState serves PUT /api/objects/{id}/state?key=K. The body is the JSON value. The Content-Type check is lenient, so
// that curl -d works.
func (x stateHandler) setState(ctx context.Context, object id.Object, p args) (*apitypes.KeyConfirmation, error) {
	if err := x.requireKey(p); err != nil {
		return nil, err
	}
	if err := x.req.requireUncompressed(); err != nil {
		return nil, err
	}
	media, _, err := contentType(x.req.r.Header.Get("Content-Type"))
	if err != nil {
		return nil, err
	}
	if media != "" && media != formType && media != "text/plain" && !isJSON(media) {
		return nil, errs.New(errs.Unsupported, "", "Send the value as JSON, with the Content-Type application/json.")
	}
	value, err := x.req.readBody()
	if err != nil {
		return nil, err
	}
	s := model.StateChange{Object: object, Key: p["key"], Value: value, RequestID: x.req.id}
	s.Operator, _ = x.req.actor()
	if field, ok := p["field"]; ok && field == "" { // must not replace the whole value
		return nil, errs.New(errs.Invalid, "bad_parameter", `The parameter "field" is empty. Omit it to set the whole value.`)
	}
	if text, ok := p["ttl"]; ok {
		ttl, err := parseTTL(text)
		if err != nil {
			return nil, err
		}
		s.TTL = &ttl
	}
	s.IfMatch, err = x.req.matchTag("key")
	if err != nil {
		return nil, err
	}
	s.IfAbsent, err = x.req.ifAbsent()
	if err != nil {
		return nil, err
	}
	hash, err := x.storeValue(ctx, s, p["field"])
	if err != nil {
		return nil, err
	}
	x.req.setETag(hash)
	return &apitypes.KeyConfirmation{ObjectConfirmation: confirmObject(object, "Set the key"), Key: p["key"]}, nil
}

// deleteState serves DELETE /api/objects/{id}/state?key=K.
func (x stateHandler) deleteState(ctx context.Context, object id.Object, p args) (*apitypes.KeyConfirmation, error) {
	if err := x.requireKey(p); err != nil {
		return nil, err
	}
	match, err := x.req.matchTag("key")
	if err == nil {
		err = x.req.refuseConditions("If-None-Match")
	}
	if err != nil {
		return nil, err
	}
	operator, _ := x.req.actor()
	err = x.removeValue(ctx, model.StateChange{Object: object, Key: p["key"], IfMatch: match, RequestID: x.req.id, Operator: operator})
	return &apitypes.KeyConfirmation{ObjectConfirmation: confirmObject(object, "Deleted the key"), Key: p["key"]}, err
}

// requireKey returns an error if the "key" parameter is missing.
func (x stateHandler) requireKey(p args) error {
	if _, sent := p["key"]; !sent {
		return errs.New(errs.Invalid, "bad_parameter", "The parameter \"key\" is missing.")
	}
	return nil
}

// file serves GET /api/objects/{id}/files/{name}.
func (x fileHandler) file(ctx context.Context, object id.Object, _ args) error {
	f, err := x.statFile(ctx, object, x.req.r.PathValue("name"))
	if err != nil {
		return err
	}
	header := x.req.w.Header()
	if f.Type != "" {
		header["Content-Type"] = []string{f.Type}
	}
	if !inert(header["Content-Type"]) {
		header["Content-Security-Policy"] = sandbox
	}
	return x.sendFile(object, http.StatusOK, &f)
}

// putFile serves PUT /api/objects/{id}/files/{name}. It streams the request body to storage.
func (x fileHandler) putFile(ctx context.Context, object id.Object, _ args) (*apitypes.FileStored, error) {
	f := model.FileChange{Object: object, Name: x.req.r.PathValue("name"), RequestID: x.req.id}
	var err error
	f.Type, err = x.fileType()
	if err != nil {
		return nil, err
	}
	f.IfMatch, err = x.req.matchTag("file")
	if err != nil {
		return nil, err
	}
	f.IfAbsent, err = x.req.ifAbsent()
	if err != nil {
		return nil, err
	}
	if err := x.req.acquire(uploadSlots, 1); err != nil {
		return nil, err
	}
	stored, isNew, err := x.storeFile(ctx, f, x.req.body())
	if err != nil {
		return nil, err
	}
	x.req.setETag(stored.Hash)
	message := "Replaced the file"
	if isNew {
		message, x.req.statusCode = "Stored the file", http.StatusCreated
	}
	return &apitypes.FileStored{ObjectConfirmation: confirmObject(object, message), File: toFile(&stored)}, nil
}

// ifAbsent reports whether the request has "If-None-Match: *", which forbids overwriting a file, key or script.
func (x *exchange) ifAbsent() (bool, error) {
	switch none := strings.TrimSpace(strings.Join(x.r.Header.Values("If-None-Match"), ",")); none {
	case "":
		return false, nil
	case model.Any:
		return true, nil
	}
	return false, errs.New(errs.Invalid, "bad_if_match", `A PUT accepts only "If-None-Match: *", which prevents overwriting.`)
}

// fileType returns the media type of an uploaded file. It ignores formType, which curl sends by default.
func (x fileHandler) fileType() (string, error) {
	if err := x.req.requireUncompressed(); err != nil {
		return "", err
	}
	if x.req.r.Header.Get("Content-Range") != "" {
		return "", errs.New(errs.Invalid, "bad_body", "Content-Range is not supported. Upload the whole file in one request.")
	}
	sent := strings.TrimSpace(x.req.r.Header.Get("Content-Type"))
	if sent == "" {
		return "", nil
	}
	media, _, err := mime.ParseMediaType(sent)
	switch {
	case err != nil || !strings.Contains(media, "/") || storage.CheckMediaType(sent) != nil:
		return "", errs.New(errs.Unsupported, "", "The Content-Type %q is not a valid media type.", clip(sent))
	case media == "multipart/form-data":
		return "", errs.New(errs.Unsupported, "", "Send the file as the raw request body, not as a multipart form.")
	case media == formType:
		return "", nil
	}
	return sent, nil
}

// deleteFile serves DELETE /api/objects/{id}/files/{name}.
func (x fileHandler) deleteFile(ctx context.Context, object id.Object, _ args) (*apitypes.FileDeleted, error) {
	match, err := x.req.matchTag("file")
	if err != nil {
		return nil, err
	}
	err = x.removeFile(ctx, model.FileChange{Object: object, Name: x.req.r.PathValue("name"), IfMatch: match, RequestID: x.req.id})
	return &apitypes.FileDeleted{ObjectConfirmation: confirmObject(object, "Deleted the file"), Name: x.req.r.PathValue("name")}, err
}
