package release

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
)

const (
	pollInterval   = 200 * time.Millisecond
	reportInterval = 5 * time.Second // progress is reported in whole lines, so that it also appears in the log of a CI job
)

// awaitMigrations waits until the migrations of all changed objects have finished or failed, and reports each outcome.
func (s *Runner) awaitMigrations(ctx context.Context, changes []apitypes.DeployChange) error {
	failures := 0
	var reported time.Time
	var outcomes []outcome
	defer func() { s.printOutcomes(outcomes) }()
	for _, c := range changes {
		if len(c.Migrations) == 0 {
			continue
		}
		all, err := s.pollMigrations(ctx, &c, &reported)
		if err != nil {
			return fmt.Errorf("stopped waiting for the migrations of %s: %w\n"+
				`they continue on the station; run "station deploy" again to follow them and to finish the deployment`, c.ObjectID, err)
		}
		for _, m := range all {
			planned := slices.ContainsFunc(c.Migrations, func(p apitypes.DeployMigration) bool { return p.Name == m.Name })
			switch {
			case m.State == "failed":
				failures++
				after := ", after " + batches(m.Batches)
				outcomes = append(outcomes, outcome{"migration " + m.Name + " of ", string(c.ObjectID), after, m.Error})
			case m.State == "done" && planned:
				outcomes = append(outcomes, outcome{"Finished the migration " + m.Name + " of ", string(c.ObjectID), ".", ""})
			}
		}
	}
	if failures > 0 {
		return cli.Exit(cli.Refused, errors.New(cli.Counted(failures, "migration", "migrations")+" failed after the release went live\n"+
			"an object accepts no calls until its migration has finished; fix the error and deploy again to resume where it stopped"))
	}
	return nil
}

// pollMigrations polls an object's migrations until one has failed or none is left to run, reporting progress as it goes. reported
// holds the time of the last report for any object.
func (s *Runner) pollMigrations(ctx context.Context, c *apitypes.DeployChange, reported *time.Time) ([]apitypes.Migration, error) {
	for {
		var list apitypes.MigrationList
		if err := s.Station.Get("/api/objects/"+string(c.ObjectID)+"/migrations", &list); err != nil {
			return nil, err
		}
		i := slices.IndexFunc(list.Migrations, func(m apitypes.Migration) bool { return m.State != "done" && m.State != "suspended" })
		switch {
		case list.Version < c.After: // in a cluster, the object's home may not have switched yet
		case i < 0 || list.Migrations[i].State == "failed":
			return list.Migrations, nil
		case time.Since(*reported) >= reportInterval:
			*reported = time.Now()
			progress := batches(list.Migrations[i].Batches) + " so far"
			if list.Migrations[i].Batches == 0 { // the batches of instances are not counted
				progress = fmt.Sprintf(`"station status %s%s" shows the progress`, c.ObjectID, s.Flags)
			}
			s.printf("Running the migration %s of %s: %s.", list.Migrations[i].Name, c.ObjectID, progress)
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(pollInterval):
		}
	}
}

// isMigrating reports whether the station rejected a request because a migration is running.
func isMigrating(err error) bool {
	var rejected interface{ ErrorCode() string }
	return errors.As(err, &rejected) && rejected.ErrorCode() == "migrating"
}

func batches(n int) string { return cli.Counted(n, "batch", "batches") }
