// Package sites decides which object serves a host name (Hosts), and who may call that object (Access). Both follow from what the
// object's script declares. Package sources supplies the scripts.
package sites

import (
	"context"
	"encoding/json"
	"strings"
	"sync/atomic"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/luahost/routes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/redact"
	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Script is one version of a script. The type must be comparable.
type Script interface {
	// Load returns a new VM. It returns errs.Source if the script does not load, and an error with the code model.OutOfService if its
	// source cannot be read.
	Load(pass func()) (*luahost.VM, error)
	// Declared returns the place where Access caches the script's declarations.
	Declared() *atomic.Pointer[Declared]
}

// MaxDeclared is the size limit of a script's declarations, in bytes. Fields that do not fit, or cannot be encoded
// as JSON, are omitted.
const MaxDeclared = 64 << 10

// maxDescription is the size limit of a description, in bytes.
const maxDescription = 256

// Declared holds the declarations of a script.
type Declared struct {
	Fields      []byte        // JSON
	Routes      *routes.Table // nil if the script does not load
	Access      routes.Access // what visitors may call
	Methods     []string      // methods handled at "/"
	Public      []string      // the subset of Methods that visitors may call
	Hosts       []string      // host names of the object's site
	Readers     []string      // origins that may read the object's responses
	Redact      redact.Names  // masked in addition to the built-in names
	ErrorPage   string        // the site's error page template; empty if there is none
	Description string        // taken from Fields and truncated to maxDescription
	Migrations  []string      // names in `object.migrations`, in order
	Mounts      map[string]id.Object
	Before      bool  // the script sets `object.before`
	Err         error // why the script does not load; if set, it declares nothing
	Late        bool  // Err is a timeout

	limits luahost.Limits // for rendering ErrorPage
}

// Declared returns the declarations of a script. The first call loads the script in a script slot and caches the
// result. A script that does not load has only Declared.Err. A timeout is not cached, because the machine may just be busy.
func (a *Access) Declared(ctx context.Context, s Script) (*Declared, error) {
	if d := s.Declared().Load(); d != nil {
		return d, nil
	}
	d := &Declared{}
	var err error
	waited := a.Kernel.Occupy(ctx, func(pass func()) {
		var vm *luahost.VM
		if vm, err = s.Load(pass); err != nil {
			return
		}
		defer vm.Close()
		d = a.Read(vm)
	})
	switch {
	case waited != nil:
		return nil, waited
	case err != nil && !errs.Is(err, errs.Source) && errs.From(err).CodeOf() != model.OutOfService:
		return nil, err
	case err != nil && errs.From(err).CodeOf() == "time_limit":
		return &Declared{Err: err, Late: true}, nil
	}
	d.Err = err
	s.Declared().Store(d)
	return d, nil
}

// Read returns the declarations of a loaded script.
func (a *Access) Read(vm *luahost.VM) *Declared {
	d := &Declared{limits: vm.Limits()}
	d.Fields, d.Methods, d.Routes = vm.Declares(MaxDeclared), vm.Methods(), vm.Routes()
	d.Description = description(d.Fields)
	d.Hosts, _ = vm.Hosts()
	d.Readers, _ = vm.Readers()
	d.Mounts, _ = vm.Mounts()
	d.Before = vm.HasBefore()
	d.Redact = vm.Redact()
	d.Migrations = vm.Migrations()
	d.ErrorPage = vm.ErrorPage()
	var wrong error
	d.Access, wrong = vm.Access()
	if wrong != nil {
		a.Log.Warn("object.access is invalid, so only operators can call the object", "error", wrong)
	}
	d.Public = d.Routes.Methods("/", d.Access)
	return d
}

// description extracts the description from a script's declared fields. It ignores values that are not strings.
func description(fields []byte) string {
	var declared struct{ Description any }
	if len(fields) == 0 || json.Unmarshal(fields, &declared) != nil {
		return ""
	}
	text, _ := declared.Description.(string)
	if len(text) > maxDescription {
		text = strings.ToValidUTF8(text[:maxDescription-len("…")], "") + "…"
	}
	return text
}

// DeclaredBy returns the declarations of an object's script, loading the script if necessary. The declarations are empty if
// the script does not load or the object is not in service.
func (a *Access) DeclaredBy(ctx context.Context, object id.Object) (*Declared, error) {
	s, err := a.Find(object)
	if err != nil {
		return &Declared{}, nil //nolint:nilerr // see above
	}
	return a.Declared(ctx, s.Script)
}

// Redaction returns the redaction rules that an object's script declares.
func (a *Access) Redaction(ctx context.Context, object id.Object) (observe.Redaction, error) {
	d, err := a.DeclaredBy(ctx, object)
	if err != nil {
		return observe.Redaction{}, err
	}
	return observe.Redaction{Names: d.Redact, Routes: d.Routes, Unknown: d.Late}, nil
}
