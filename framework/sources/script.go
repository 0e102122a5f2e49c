package sources

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/luahost/routes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/redact"
	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Script is a kernel.Program that compiles its text when it is first run, so that a station with
// many objects starts at once.
type Script struct {
	Limits luahost.Limits

	file     string // by which errors name it; empty if it has none
	text     []byte
	settings luahost.Settings
	modules  luahost.Modules // that it may require

	once    sync.Once
	program *luahost.Program
	names   []string // of the modules that it runs with
	err     error

	declared atomic.Pointer[Declared]  // nil until somebody asks
	saved    atomic.Pointer[time.Time] // the same
	recorded atomic.Bool               // see Recorded
}

var _ kernel.Program = (*Script)(nil)

// script gives a text that runs with the modules as they are now.
func (o *Manager) script(file string, text []byte) *Script {
	s := &Script{file: file, text: text, Limits: o.Limits, settings: o.Settings, modules: o.modules.newest}
	s.recorded.Store(!bytes.Contains(text, []byte("recorded")))
	return s
}

// pinned gives a version's script, with the modules that it ran with. Errors: those of storage.
func (o *Manager) pinned(ctx context.Context, file string, text []byte, uses []storage.Use) (*Script, error) {
	p := o.script(file, text)
	var err error
	if !o.modules.have(uses) {
		p.modules, _, err = o.modulesOf(ctx, text, uses)
	}
	return p, err
}

// failing gives a script that answers an error to each call.
func (o *Manager) failing(text []byte, err error) *Script {
	p := o.script("", text)
	p.once.Do(func() { p.err = err })
	return p
}

// outOfService is the error of an object that storage does not give.
func outOfService(object id.Object, why error) error {
	e := errs.New(errs.Unavailable, model.OutOfService, "The object %q is out of service: %s", object, errs.From(why).Text())
	e.Op, e.Err = "publish", why
	return e
}

// OutOfService says why an object is listed that runs no text, and nil if it runs one. Its hash is
// that of the newest version, on which a mended source is put.
func (s *Served) OutOfService() error {
	if s.Script == nil || s.Version > 0 || s.Script.text != nil {
		return nil
	}
	return s.Script.err
}

// compile gives the program with its modules. Errors: errs.Source; that of failing.
func (s *Script) compile() (*luahost.Program, error) {
	s.once.Do(func() {
		if s.program, s.err = luahost.CompileFile(s.file, s.text); s.err == nil {
			s.program.Settings = s.settings
			s.program, s.names, s.err = s.program.Link(s.modules)
		}
	})
	return s.program, s.err
}

// HasSchedules implements kernel.Program.
func (s *Script) HasSchedules() bool { return bytes.Contains(s.text, []byte("schedules")) }

// Recorded implements kernel.Program. What a script says that has the word is known once it has loaded.
func (s *Script) Recorded() bool { return s.recorded.Load() }

// NewVM implements kernel.Program. Errors: those of Load.
func (s *Script) NewVM(pass func()) (kernel.VM, error) {
	vm, err := s.Load(pass)
	if err != nil {
		return nil, err
	}
	return vm, nil
}

// Load gives the script, loaded. Errors: errs.Source; errs.Unavailable if the object is out of service.
func (s *Script) Load(pass func()) (*luahost.VM, error) {
	p, err := s.compile()
	if err != nil {
		return nil, err
	}
	vm, err := p.NewVM(s.Limits, pass)
	if err == nil {
		recorded, wrong := vm.Recorded()
		s.recorded.Store(recorded && wrong == nil)
	}
	return vm, err
}

// loads says why a script cannot be served.
func (s *Script) loads() error {
	vm, err := s.Load(nil)
	if err == nil {
		vm.Close()
	}
	return err
}

// check says why a text may be no new version, and gives its host names if it may. Errors: errs.Source.
func (s *Script) check() (names []string, err error) {
	vm, err := s.Load(nil)
	if err != nil {
		return nil, err
	}
	defer vm.Close()
	if err := vm.Check(); err != nil {
		return nil, err
	}
	return vm.Hosts()
}

// maxDescription is the most bytes of a description.
const maxDescription = 256

// Declared is what a script says of itself.
type Declared struct {
	Fields      []byte        // JSON
	Routes      *routes.Table // nil for one that does not load
	Access      routes.Access // what everybody may call
	Methods     []string      // at "/"
	Public      []string      // those of them that everybody may call
	Hosts       []string      // names of the site that the object is
	Readers     []string      // origins whose pages may read its answers
	Redact      redact.Names  // masked in addition to the built-in names
	ErrorPage   string        // the template of errors at its site; empty without one
	Description string        // of the fields, cut to maxDescription
	Late        bool          // it says nothing this time, since it took longer to load than it may
}

// Declared loads a script when somebody first asks, in the place of one that runs. One that does not
// load declares nothing. One that takes too long, maybe since the machine is busy, is loaded again for whoever asks next.
func (o *Manager) Declared(ctx context.Context, s *Script) (*Declared, error) {
	if d := s.declared.Load(); d != nil {
		return d, nil
	}
	d := &Declared{}
	var err error
	waited := o.Kernel.Occupy(ctx, func(pass func()) {
		var vm *luahost.VM
		if vm, err = s.Load(pass); err != nil {
			return
		}
		defer vm.Close()
		d.Fields, d.Methods, d.Routes = vm.Declares(MaxDeclared), vm.Methods(), vm.Routes()
		d.Description = description(d.Fields)
		d.Hosts, _ = vm.Hosts()
		d.Readers, _ = vm.Readers()
		d.Redact = vm.Redact()
		d.ErrorPage = vm.ErrorPage()
		var wrong error
		if d.Access, wrong = vm.Access(); wrong != nil {
			o.Log.Warn("nobody but operators may call an object, since its object.access has no meaning", "error", wrong)
		}
		d.Public = d.Routes.Methods("/", d.Access)
	})
	switch {
	case waited != nil:
		return nil, waited
	case err != nil && !errs.Is(err, errs.Source) && s.text != nil:
		return nil, err
	case err != nil && errs.From(err).CodeOf() == "time_limit":
		return &Declared{Late: true}, nil
	}
	s.declared.Store(d)
	return d, nil
}

// Saved says when the version was saved that an object runs.
func (o *Manager) Saved(ctx context.Context, s Served) (time.Time, error) {
	if t := s.Script.saved.Load(); t != nil {
		return *t, nil
	}
	list, err := o.Store.Versions(ctx, storage.VersionsQuery{Object: s.Object, Before: s.Version + 1, Limit: 1})
	if err != nil || len(list) == 0 {
		return time.Time{}, err
	}
	s.Script.saved.Store(&list[0].Time)
	return list[0].Time, nil
}

// description takes the description out of what a script declares. A number is none.
func description(fields []byte) string {
	var says struct{ Description any }
	if len(fields) == 0 || json.Unmarshal(fields, &says) != nil {
		return ""
	}
	text, _ := says.Description.(string)
	if len(text) > maxDescription {
		text = strings.ToValidUTF8(text[:maxDescription-len("…")], "") + "…"
	}
	return text
}

// DeclaredBy returns the declarations of an object's script, which it loads if necessary. They are empty if the script does not
// load or the object is not in service.
func (o *Manager) DeclaredBy(ctx context.Context, object id.Object) (*Declared, error) {
	s, err := o.Find(object)
	if err != nil {
		return &Declared{}, nil //nolint:nilerr // see above
	}
	return o.Declared(ctx, s.Script)
}

// Redaction returns the redaction rules that an object's script declares.
func (o *Manager) Redaction(ctx context.Context, object id.Object) (observe.Redaction, error) {
	d, err := o.DeclaredBy(ctx, object)
	if err != nil {
		return observe.Redaction{}, err
	}
	return observe.Redaction{Names: d.Redact, Routes: d.Routes, Unknown: d.Late}, nil
}
