package model

import (
	"strings"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/sdk/errs"
)

// NoSuchPath returns the error for a path that an object's website does not serve.
func NoSuchPath(path string) error {
	hint := ""
	if strings.HasPrefix(path, "/objects/") { // probably a form that was written for the API
		hint = ` All paths here are one object's, which begins at "/".`
	}
	return errs.New(errs.NotFound, "no_such_path", "There is nothing at %q.%s", textutil.Clip(path, 64), hint)
}

// NotPublic returns the error for a visitor who may use no method at a path. It looks like "not found", so that
// visitors cannot discover private paths.
func NotPublic(path string) error {
	if path != "" && path != "/" {
		return NoSuchPath(path)
	}
	return errs.New(errs.NotFound, "",
		"There is no such object, or only operators may call it: `object.access = \"public\"` in its script lets everybody.")
}

// QuotesPath reports whether the message of e may quote the unmasked request path. Logs show only the code of such an error.
func QuotesPath(e *errs.Error) bool {
	return e.CodeOf() == "no_such_path" || e.Kind == errs.MethodNotAllowed
}
