package scripttest

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/framework/services/readset"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/transport"
)

// ServeFunc returns the response to a test's HTTP request. It is implemented by package api, which this package cannot import.
type ServeFunc func(site *Site, r *http.Request, visitor bool) model.TestResponse

// Site represents the object under test during one HTTP request.
type Site struct {
	*kernel.Dispatcher
	Storage storage.Storage
	Object  id.Object
	Scripts map[id.Object]*luahost.VM // the declarations of the object's script, and of any that is mounted at the request's path

	socket bool                // the request opens a WebSocket
	guard  *events.Listener    // see model.TestResponse
	opened *model.TestResponse // nil unless the script has accepted the WebSocket

	call    readset.InvokeFunc
	watches []*readset.Watch // of the guard, if any, and the route
}

// Invoke runs the request's call. Only a WebSocket gets a listener, which outlives the request.
func (s *Site) Invoke(ctx context.Context, c model.Call) (model.Result, error) {
	c.Listener, c.Watch = nil, nil
	if !s.socket {
		return s.Dispatcher.Invoke(ctx, c)
	}
	c.Listener = new(events.Listener)
	if c.Guard {
		s.guard, c.Listener.Revoke = c.Listener, func() {}
	}
	w := readset.NewWatch(&c, func(ctx context.Context, rerun model.Call) (model.Result, error) { // it ends with the test's station
		rerun.Query, rerun.Header = c.Query, c.Header
		return s.call(ctx, rerun)
	})
	result, err := s.Dispatcher.Invoke(ctx, c)
	opened := &model.TestResponse{Status: http.StatusSwitchingProtocols, Body: result.Body, Opened: &c, Guard: s.guard}
	if result.Passed || result.Watched {
		s.watches, opened.Refresh, result.Watched = append(s.watches, w), s.refresh, false
		opened.Body, err = w.Start(&result)
	}
	if err == nil && !c.Guard && result.Topics != nil {
		s.opened = opened
	}
	return result, err
}

// refresh implements model.TestResponse.Refresh.
func (s *Site) refresh(ctx context.Context) (data []byte, err error) {
	for _, w := range s.watches {
		data, err = w.Refresh(ctx)
		if err != nil {
			break
		}
	}
	return data, err
}

// Serve implements model.TestStation.
func (s *station) Serve(r *http.Request, visitor bool) (response model.TestResponse, err error) {
	err = s.outside(r.Context(), func() error {
		site, err := s.site(r)
		if err != nil {
			return err
		}
		response = s.scripts.Serve(site, r, visitor)
		if site.opened != nil {
			site.opened.Header = response.Header
			response = *site.opened
		} else if site.guard != nil {
			site.guard.Close()
		}
		return nil
	})
	return response, err
}

// site returns the Site that serves a request.
func (s *station) site(r *http.Request) (*Site, error) {
	if err := s.refuseOtherTenant(r); err != nil {
		return nil, err
	}
	vm, err := s.scripts.tested.declarations()
	if err != nil {
		return nil, err
	}
	mounts, err := vm.Mounts()
	if err != nil {
		return nil, err
	}
	site := &Site{Dispatcher: s.kernel, Storage: s.store, Object: s.call.Object, socket: transport.IsWebSocket(r), call: s.Call}
	site.Scripts = map[id.Object]*luahost.VM{site.Object.Script(): vm}
	for at, name := range mounts {
		if rest, inside := strings.CutPrefix(r.URL.EscapedPath(), at+"/"); !inside || rest == "" {
			continue
		}
		script := s.scripts.find(name)
		if script == nil {
			return nil, kernel.NotInService(name)
		}
		site.Scripts[name], err = script.declarations() // mounts do not overlap
	}
	return site, err
}

// refuseOtherTenant returns an error if a request's host belongs to another tenant that the test has created. The object under test would
// serve the request, so a test of the isolation between tenants would prove nothing.
func (s *station) refuseOtherTenant(r *http.Request) error {
	host, _, _ := strings.Cut(strings.ToLower(r.Host), ":")
	label, domain, _ := strings.Cut(host, ".")
	for name := range s.due { // every object that has stored something
		if name == s.call.Object || !name.IsInstance() || name.Name() != label {
			continue
		}
		exists, err := s.kernel.Exists(r.Context(), name)
		if err != nil {
			return err
		}
		p, _ := s.instances.Policy(name.Script()) // Exists has reported any error
		if exists && (slices.Contains(p.Hosts, "*."+domain) || domain == string(name.Script())+".localhost") {
			return errs.New(errs.Invalid, "", "The host %q belongs to %q, but a test's requests always go to %q. "+
				"Use objects.call to reach another object.", host, name, s.call.Object)
		}
	}
	return nil
}
