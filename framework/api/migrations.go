package api

import (
	"context"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/migrate"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// migrations serves GET /api/objects/{id}/migrations.
func (x objectHandler) migrations(ctx context.Context, object id.Object, _ args) (*apitypes.MigrationList, error) {
	s, err := x.Sources.Find(object)
	if err != nil {
		return nil, err
	}
	declared, err := x.Sources.Access.Declared(ctx, s.Script)
	if err != nil {
		return nil, err
	}
	if declared.Late { // an empty list would look like success
		return nil, errs.New(errs.Unavailable, "", "The script of %q took too long to load. Try again.", object)
	}
	list, err := x.Migrations.Status(ctx, object, declared.Migrations)
	return &apitypes.MigrationList{ObjectID: object, Version: s.Version, Migrations: convertAll(list, toMigration)}, err
}

func toMigration(s *migrate.Status) apitypes.Migration {
	m := apitypes.Migration{Name: s.Name, State: string(s.State), Batches: s.Batches, Cursor: s.Cursor}
	if e := errs.From(s.Err); e != nil {
		m.Error, m.Line = e.Text(), e.Line
	}
	return m
}
