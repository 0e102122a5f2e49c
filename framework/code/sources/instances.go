package sources

import (
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/sdk/id"
)

// findScript is Find for an instance. It returns the script's entry under the instance's ID, whether or not the instance exists.
func (x *Index) findScript(object id.Object) (Served, error) {
	if _, err := id.ParseObject(string(object)); err != nil {
		return Served{}, err
	}
	s, err := x.Find(object.Script())
	if err == nil && s.OutOfService() == nil {
		if p, broken := s.Script.Instances(); p == nil && broken == nil { // calls report a script that does not load
			return Served{}, noSuchObject(object)
		}
	}
	if err != nil {
		return Served{}, noSuchObject(object)
	}
	s.Object = object
	return s, nil
}

// serveInstances tells the instances' manager which version of a script is in service. p is nil if there is none.
func (o *Manager) serveInstances(object id.Object, version uint64, p *Script) {
	switch {
	case o.Instances == nil:
	case p != nil && p.mayHaveInstances:
		o.Instances.Serve(object, kernel.Source{Version: version, Program: p})
	default:
		o.Instances.Serve(object, kernel.Source{})
	}
}
