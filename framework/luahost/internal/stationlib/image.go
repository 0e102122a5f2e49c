package stationlib

import (
	"context"
	"fmt"
	"math"
	"path"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/imaging"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

const defaultQuality = 85

var imageTypes = map[string]string{".jpg": imaging.JPEG, ".jpeg": imaging.JPEG, ".png": imaging.PNG}

// imageSource is the file or upload that an image function reads.
type imageSource struct {
	open   model.Opener
	key    string // identifies the content in all runs of the call
	stored bool
}

// imageInfo implements image.info(source). It returns nil and a message if the source is not a valid image or exceeds the limits.
func imageInfo(L *lua.LState) int {
	s := during(L, "image")
	source, err := s.imageArg(L, "image.info")
	var info imaging.Info
	if err == nil {
		info, err = s.inspect(L, source)
	}
	if err != nil {
		return engine.Nothing(L, "image.info", errs.From(err).Text())
	}
	return engine.Return(L, engine.Record(L, map[string]lua.LValue{
		"width": lua.LNumber(info.Width), "height": lua.LNumber(info.Height), "type": lua.LString(info.Type),
	}))
}

// imageResize implements image.resize(source, target, options). It returns the same table as files.stat, plus the image's dimensions. If
// the source is not a valid image or exceeds the limits, the call ends as if the script had called fail.
func imageResize(L *lua.LState) int {
	row, err := resize(L)
	engine.Check(L, err)
	return engine.Return(L, row)
}

// tryResize is like imageResize, but returns nil and the error code instead of ending the call. Only bundled modules receive it.
func tryResize(L *lua.LState) int {
	row, err := resize(L)
	if err != nil {
		return engine.Nothing(L, "image.resize", errs.From(err).Code)
	}
	return engine.Return(L, row)
}

// resize does the work of image.resize. It returns an error if the image is rejected. Any other error ends the call.
func resize(L *lua.LState) (*lua.LTable, error) {
	s := during(L, "image")
	target := nameArg(L, 2, "image.resize", "the target")
	options := resizeOptions(L, target)
	source, err := s.imageArg(L, "image.resize")
	engine.Check(L, err)
	info, err := s.inspect(L, source)
	if err != nil {
		return nil, err
	}
	data, err := memoizeImage(L, fmt.Sprint("image.resize ", source.key, " ", options), func() (string, error) {
		task, err := imaging.Resize(source.open, info, options)
		if err != nil {
			return "", err
		}
		return runImageTask(L, source, task)
	})
	if err != nil {
		return nil, err
	}
	engine.Reserve(L, len(data))
	kept := &engine.Of(L).Kept // the result stays memoized until the call ends
	*kept = append(*kept, lua.LString(data))
	f := storageOp(L, func(ctx context.Context) (storage.File, error) {
		return s.Object.PutFile(ctx, target, options.Type, data)
	})
	row := fileRow(L, &f)
	width, height := options.Size(info)
	row.RawSetString("width", lua.LNumber(width))
	row.RawSetString("height", lua.LNumber(height))
	return row, nil
}

// resizeOptions validates the target and the third argument of image.resize.
func resizeOptions(L *lua.LState, target string) imaging.Options {
	if err := storage.CheckFileName(target); err != nil {
		L.RaiseError("image.resize: %s", errs.From(err).Text())
	}
	o := imaging.Options{Type: imageTypes[strings.ToLower(path.Ext(target))]}
	if o.Type == "" {
		L.RaiseError("image.resize: the target '%s' must end in .jpg, .jpeg or .png", textutil.Clip(target, 64))
	}
	t := L.OptTable(3, L.NewTable())
	onlyOptions(L, "image.resize", t, "width", "height", "fit", "quality")
	number := func(name string, limit int) int {
		v := t.RawGetString(name)
		if v == lua.LNil || v == luavalue.Null {
			return 0
		}
		n, ok := engine.Number(L, v)
		if !ok || !(n >= 1 && n <= float64(limit)) || n != math.Trunc(n) {
			L.RaiseError("image.resize: %s must be a whole number from 1 to %d, not %s", name, limit, luavalue.Shown(v))
		}
		return int(n)
	}
	o.Width, o.Height, o.Quality = number("width", imaging.MaxSide), number("height", imaging.MaxSide), number("quality", 100)
	if o.Quality == 0 {
		o.Quality = defaultQuality
	} else if o.Type != imaging.JPEG {
		L.RaiseError("image.resize: quality applies only to a JPEG target")
	}
	switch fit := textOption(L, "image.resize", "fit", t.RawGetString("fit")); fit {
	case "", "contain":
	case "cover":
		o.Cover = true
		if o.Width == 0 || o.Height == 0 {
			L.RaiseError("image.resize: fit = 'cover' needs both width and height")
		}
	default:
		L.RaiseError("image.resize: fit must be 'contain' or 'cover', not '%s'", textutil.Clip(fit, 64))
	}
	return o
}

// imageArg returns the image source that the first argument specifies. It returns an error if there is no such file.
func (s *Runtime) imageArg(L *lua.LState, function string) (imageSource, error) {
	engine.Charge(L, 1000)
	switch v := L.Get(1).(type) {
	case lua.LString:
		f := fileOf(L, function)
		if f == nil {
			return imageSource{}, noFile(string(v))
		}
		return imageSource{open: s.Object.Opener(f.Name, ""), key: f.Hash, stored: true}, nil
	case *lua.LTable:
		u := s.uploadOf(v)
		if u == nil {
			L.RaiseError("%s: the table is not an upload from this call; use a file name, or an upload from call.files", function)
		}
		// Load the object's file table now. Loading it after the call has detached could force a rerun.
		storageOp(L, func(ctx context.Context) (any, error) {
			_, _, err := s.Object.File(ctx, "")
			return nil, err
		})
		return imageSource{open: s.Object.Opener("", u.Upload), key: u.Upload}, nil
	}
	L.RaiseError("%s: the source must be a file name or an upload, not %s", function, luavalue.TypePhrase(L.Get(1)))
	return imageSource{}, nil
}

// inspect returns a description of the source image, or errs.Refused if the image is rejected.
func (s *Runtime) inspect(L *lua.LState, source imageSource) (imaging.Info, error) {
	return memoizeImage(L, "image.info "+source.key, func() (imaging.Info, error) {
		return runImageTask(L, source, imaging.Inspect(source.open))
	})
}

// memoizeImage is like memoize, but also remembers that an image was rejected.
func memoizeImage[T any](L *lua.LState, key string, compute func() (T, error)) (T, error) {
	type outcome struct {
		value T
		err   error
	}
	o := memoize(L, key, func() outcome {
		value, err := compute()
		return outcome{value, err}
	})
	return o.value, o.err
}

// runImageTask runs a task while the object serves other calls. The only error that it returns is errs.Refused. Any other error ends the
// call.
func runImageTask[T any](L *lua.LState, source imageSource, task *imaging.Task[T]) (T, error) {
	s := of(L)
	defer task.Close()
	engine.Check(L, s.admit(L, task.Admit))
	result, err := wait(L, task.Run)
	if err != nil && !errs.Is(err, errs.Refused) {
		if source.stored {
			s.lockForWrite(L) // reruns the call if another call has replaced or deleted the file
		}
		engine.Abort(L, err)
	}
	return result, err
}
