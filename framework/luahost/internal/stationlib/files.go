package stationlib

import (
	"cmp"
	"context"
	"math"
	"mime"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

var fileFunctions = map[string]lua.LGFunction{
	"put": filesPut, "get": filesGet, "list": filesList, "delete": filesDelete,
	"exists": filesExists, "stat": filesStat, "response": filesResponse,
}

// storageOp runs an object operation that may block on storage. An error ends the call.
func storageOp[T any](L *lua.LState, do func(ctx context.Context) (T, error)) T {
	v, err := engine.Wait(L, do)
	engine.Check(L, err)
	return v
}

// fileArg returns the first argument as a file name, without validating the name. Callers treat an invalid name as a missing
// file, because the name often comes from a path that a visitor requested.
func fileArg(L *lua.LState, function string) string {
	engine.Charge(L, 64)
	return nameArg(L, 1, function, "the name")
}

// fileOf returns the file named by the first argument, or nil if there is no such file.
func fileOf(L *lua.LState, function string) *storage.File {
	return during(L, "files").findFile(L, fileArg(L, function))
}

// findFile returns the file with the given name, or nil if there is no such file.
func (s *Runtime) findFile(L *lua.LState, name string) *storage.File {
	return storageOp(L, func(ctx context.Context) (*storage.File, error) {
		f, ok, err := s.Object.File(ctx, name)
		if s.Request.Call.Object.IsInstance() && (!ok || s.Object.IsScriptFile(name)) {
			s.VM.Restrict(model.Shared, "looks for a file in the instance's script")
		}
		if !ok {
			return nil, err
		}
		return &f, err
	})
}

// filesPut implements files.put(name, bytes_or_upload, type). It returns the same table as files.stat.
func filesPut(L *lua.LState) int {
	s := during(L, "files")
	name, media := fileArg(L, "files.put"), mediaArg(L)
	if err := storage.CheckFileName(name); err != nil {
		L.RaiseError("files.put: %s", errs.From(err).Text())
	}
	const unknown = "application/octet-stream"
	var f storage.File
	switch v := L.Get(2).(type) {
	case lua.LString:
		engine.Charge(L, len(v)/16)
		f = storageOp(L, func(ctx context.Context) (storage.File, error) {
			return s.Object.PutFile(ctx, name, cmp.Or(media, unknown), string(v))
		})
	case *lua.LTable:
		u := s.uploadOf(v)
		if u == nil {
			L.RaiseError("files.put: the table is not an upload from this call; use one from call.files")
		}
		f = storageOp(L, func(ctx context.Context) (storage.File, error) {
			return s.Object.PutUpload(ctx, name, cmp.Or(media, u.Type, unknown), *u)
		})
	default:
		L.RaiseError("files.put: the content must be a string or an upload, not %s", luavalue.TypePhrase(L.Get(2)))
	}
	return engine.Return(L, fileRow(L, &f))
}

// mediaArg returns the third argument as a media type, or "" if it is nil.
func mediaArg(L *lua.LState) string {
	if L.Get(3) == lua.LNil {
		return ""
	}
	s := nameArg(L, 3, "files.put", "the type")
	media, _, err := mime.ParseMediaType(s)
	if err != nil || !strings.Contains(media, "/") || storage.CheckMediaType(s) != nil {
		L.RaiseError("files.put: the type must be a media type such as text/plain, not '%s'", textutil.Clip(s, 64))
	}
	return s
}

func filesGet(L *lua.LState) int {
	s, f := during(L, "files"), fileOf(L, "files.get")
	if f == nil {
		return engine.Return(L, lua.LNil)
	}
	if f.Size > int64(s.Limits.Memory) {
		engine.Abort(L, errs.New(errs.Limit, "file_read_limit",
			"The file %q (%d bytes) exceeds the script's memory limit of %s (limits.script_memory). "+
				"Use files.response to send it without reading it.",
			textutil.Clip(f.Name, 64), f.Size, textutil.Size(int64(s.Limits.Memory))))
	}
	engine.Reserve(L, int(f.Size))
	return engine.Return(L, lua.LString(storageOp(L, func(ctx context.Context) ([]byte, error) { return s.Object.ReadFile(ctx, f.Name) })))
}

// filesList returns all files or, given a query, one page of files and the `after` value for the next page.
func filesList(L *lua.LState) int {
	s, paged := during(L, "files"), L.Get(1) != lua.LNil
	prefix, after, limit := "", "", math.MaxInt
	if paged {
		q := L.CheckTable(1)
		onlyOptions(L, "files.list", q, "prefix", "after", "limit")
		prefix = textOption(L, "files.list", "prefix", q.RawGetString("prefix"))
		after = textOption(L, "files.list", "after", q.RawGetString("after"))
		limit = limitOption(L, "files.list", q.RawGetString("limit"))
	}
	rows, last, next := luavalue.NewArray(L, 0), "", lua.LNil
	L.Push(rows)
	storageOp(L, func(ctx context.Context) (any, error) {
		return nil, s.Object.EachFile(ctx, max(prefix, after), func(f storage.File) bool {
			switch {
			case !strings.HasPrefix(f.Name, prefix):
				return false
			case f.Name == after:
				return true
			case rows.Len() == limit:
				next = lua.LString(last)
				return false
			}
			engine.Charge(L, 64)
			rows.Append(fileRow(L, &f))
			last = f.Name
			return true
		})
	})
	if !paged {
		return 1
	}
	L.Push(next)
	return 2
}

func filesDelete(L *lua.LState) int {
	s, name := during(L, "files"), fileArg(L, "files.delete")
	storageOp(L, func(ctx context.Context) (any, error) { return nil, s.Object.DeleteFile(ctx, name) })
	return 0
}

func filesExists(L *lua.LState) int {
	return engine.Return(L, lua.LBool(fileOf(L, "files.exists") != nil))
}

func filesStat(L *lua.LState) int {
	if f := fileOf(L, "files.stat"); f != nil {
		return engine.Return(L, fileRow(L, f))
	}
	return engine.Return(L, lua.LNil)
}

// fileRow returns a file's metadata as a Lua table.
func fileRow(L *lua.LState, f *storage.File) *lua.LTable {
	return engine.Record(L, map[string]lua.LValue{
		"name": lua.LString(f.Name), "size": lua.LNumber(f.Size), "type": lua.LString(f.Type),
		"hash": lua.LString(f.Hash), "time": lua.LNumber(Seconds(f.Time)),
	})
}

// fileResponse is the value that files.response returns. It holds the name of the file to send.
type fileResponse string

var fileResponseMeta = luavalue.Protected(nil)

// filesResponse implements files.response(name), which creates a value for a handler to return. If the file does not exist,
// the call ends as if the script had called fail(404, …).
func filesResponse(L *lua.LState) int {
	f := fileOf(L, "files.response")
	if f == nil {
		engine.Abort(L, noFile(L.Get(1).String()))
	}
	return engine.Return(L, &lua.LUserData{Value: fileResponse(f.Name), Metatable: fileResponseMeta})
}

func noFile(name string) *errs.Error {
	e := errs.New(errs.Refused, "no_such_file", "There is no file %q.", textutil.Clip(name, storage.MaxFileName))
	e.Status = 404
	return e
}

// FileResponse returns the file that a files.response value refers to, including any changes that the call made to the file.
// It returns nil if v is not a files.response value.
func (s *Runtime) FileResponse(ctx context.Context, v lua.LValue) (*storage.File, error) {
	u, ok := v.(*lua.LUserData)
	if !ok {
		return nil, nil
	}
	name, ok := u.Value.(fileResponse)
	if !ok {
		return nil, nil
	}
	f, ok, err := s.Object.File(ctx, string(name)) // does not block: files.response has already looked up the file
	if err == nil && !ok {
		err = noFile(string(name))
	}
	return &f, err
}
