package api

import (
	"context"
	"slices"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/services/migrate"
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
	if err == nil && slices.ContainsFunc(list, isPending) {
		err = x.markFailedInstance(ctx, object, declared.Migrations, list)
	}
	return &apitypes.MigrationList{ObjectID: object, Version: s.Version, Migrations: convertAll(list, toMigration)}, err
}

func isPending(s migrate.Status) bool { return s.State == migrate.Pending }

// markFailedInstance marks the migration in list that has failed for an instance, or for one of a script's instances. Package migrate does
// not know about such failures, because it does not run the migrations of instances.
func (x objectHandler) markFailedInstance(ctx context.Context, object id.Object, names []string, list []migrate.Status) error {
	if p, err := x.Instances.Policy(object.Script()); p == nil {
		return err
	}
	s, err := x.Instances.Status(ctx, object.Script())
	refusal, failed := s.Upgrade.FailureOf(object)
	if err != nil || !failed {
		return err
	}
	if failing, err := x.Instances.Failing(ctx, object.Script()); !failing {
		return err
	}
	current, err := x.Migrations.Status(ctx, refusal.Object, names) // the instance may have been repaired since
	if i := slices.IndexFunc(current, isPending); i >= 0 {
		list[i].State, list[i].Err = migrate.Failed, errs.New(errs.Script, "", "%s: %s", refusal.Object, refusal.Error)
	}
	return err
}

func toMigration(s *migrate.Status) apitypes.Migration {
	m := apitypes.Migration{Name: s.Name, State: string(s.State), Batches: s.Batches, Cursor: s.Cursor}
	if e := errs.From(s.Err); e != nil {
		m.Error, m.Line = e.Text(), e.Line
	}
	return m
}
