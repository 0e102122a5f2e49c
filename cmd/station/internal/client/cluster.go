package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/id"
)

var clusterCommands = []command{
	{"init", "cluster-listen advertise", foundCluster},
	{"token", "", func(c *call) error {
		token, err := c.joinToken()
		if err == nil {
			fmt.Fprintln(c.OutOrStdout(), token)
		}
		return err
	}},
	{"remove", "", func(c *call) error {
		return c.post(c.arg(0), "/api/cluster/remove", apitypes.RemoveRequest{StationID: id.Station(c.arg(0))})
	}},
	{"recover", "yes", recoverCluster},
}

var memberCommands = []command{
	{"members", "output", func(c *call) error {
		const columns = "id=station_id address=cluster_address active=is_active leader=is_master voter=is_voter version homes " +
			"drained=is_drained syncing=is_syncing lag=lag_seconds"
		return c.list("/api/cluster/stations", "stations", columns)
	}},
	{"move", "", func(c *call) error {
		return c.post(c.arg(0), "/api/cluster/move", apitypes.MoveRequest{ObjectID: id.Object(c.arg(0)), ToStation: id.Station(c.arg(1))})
	}},
	{"drain", "undo", drain},
}

var conflictCommands = []command{
	{"ls", "output", func(c *call) error {
		return c.list("/api/cluster/conflicts", "conflicts", "id=conflict_id object=object_id from=from_station")
	}},
	{"show", "", func(c *call) error { return c.show(conflictPath(c.arg(0))) }},
	{"apply", "yes", func(c *call) error {
		if err := c.confirm("Replace what the object has under the same keys and names now?"); err != nil {
			return err
		}
		object, _, _ := strings.Cut(c.arg(0), ".")
		return c.change(object, request{method: http.MethodPost, path: conflictPath(c.arg(0)) + "/apply"})
	}},
	{"discard", "yes", func(c *call) error {
		if err := c.confirm("Permanently discard the changes in this conflict?"); err != nil {
			return err
		}
		return c.change(c.arg(0), request{method: http.MethodDelete, path: conflictPath(c.arg(0))})
	}},
}

func conflictPath(conflict string) string {
	return "/api/cluster/conflicts/" + url.PathEscape(conflict)
}

var pluginCommands = []command{
	{"ls", "output", func(c *call) error {
		return c.list("/api/plugins", "plugins", "kind name version pid up_since restarts healthy problem last_problem")
	}},
}

func foundCluster(c *call) error {
	places := apitypes.InitRequest{ClusterListen: c.text("cluster-listen"), Advertise: c.text("advertise")}
	r := request{method: http.MethodPost, path: "/api/cluster/init", json: places}
	if err := c.do(r, new(apitypes.StationConfirmation)); err != nil {
		return err
	}
	first, err := c.awaitMember()
	if err != nil {
		return err
	}
	token, err := c.joinToken()
	if err != nil {
		return err
	}
	fmt.Fprintf(c.OutOrStdout(),
		"%s is the first station of a cluster. Others join at %s: on another machine, run\n\n  station serve --join %[2]s --join-token %s\n",
		cli.Visible(string(first.StationID), ""), cli.Visible(first.ClusterAddress, ""), token)
	return nil
}

// memberTime is how long a station may take to start again as a member of a cluster.
const memberTime = time.Minute

// awaitMember waits until the station is the leader of a cluster, and returns its entry in the member list. It ignores
// failed requests, because the station is restarting.
func (c *call) awaitMember() (apitypes.Station, error) {
	before := c.Context()
	defer c.SetContext(before)
	ctx, cancel := context.WithTimeoutCause(before, memberTime,
		fmt.Errorf("the station has not become a member of the cluster within %v; its log says why", memberTime))
	defer cancel()
	c.SetContext(ctx)
	for {
		var all apitypes.StationList
		_ = c.ask("/api/cluster/stations", &all) // on error the list is empty
		for _, m := range all.Stations {
			if m.StationID == all.StationID && m.IsLeader && m.ClusterAddress != "" {
				return m, nil
			}
		}
		if c.pause(100*time.Millisecond) != nil {
			return apitypes.Station{}, context.Cause(ctx)
		}
	}
}

// pause sleeps for d. It returns an error if the command is interrupted.
func (c *call) pause(d time.Duration) error {
	select {
	case <-c.Context().Done():
		return c.Context().Err()
	case <-time.After(d):
		return nil
	}
}

// joinToken requests the secret that stations need to join the cluster.
func (c *call) joinToken() (string, error) {
	var answer apitypes.JoinToken
	err := c.ask("/api/cluster/token", &answer)
	return cli.Visible(answer.Token, ""), err
}

func recoverCluster(c *call) error {
	const question = "Are most voters permanently lost? " +
		"This station becomes the only voter, and changes that only they had are lost. Continue?"
	if err := c.confirm(question); err != nil {
		return err
	}
	if err := c.do(request{method: http.MethodPost, path: "/api/cluster/recover"}, new(apitypes.StationConfirmation)); err != nil {
		return err
	}
	if _, err := c.awaitMember(); err != nil {
		return err
	}
	fmt.Fprintln(c.OutOrStdout(), "the station decides alone now; others can join it again")
	return nil
}

func drain(c *call) error {
	var done apitypes.StationConfirmation
	order := apitypes.DrainRequest{StationID: id.Station(c.arg(0)), Undo: c.is("undo")}
	if err := c.do(request{method: http.MethodPost, path: "/api/cluster/drain", json: order}, &done); err != nil {
		return err
	}
	if !c.is("undo") {
		if err := c.awaitDrained(done.StationID); err != nil {
			return err
		}
		done.Message = "The station runs no objects any more: you can stop it"
	}
	fmt.Fprintf(c.OutOrStdout(), "%s: %s\n", cli.Visible(string(done.StationID), ""), cli.Visible(done.Message, ""))
	return nil
}

// awaitDrained waits until all of a station's objects run on other stations, and shows the progress.
func (c *call) awaitDrained(station id.Station) error {
	var moved *cli.Progress
	for first := 0; ; {
		var all apitypes.StationList
		if err := c.ask("/api/cluster/stations", &all); err != nil {
			return err
		}
		left, undone := 0, false
		for _, m := range all.Stations {
			left += m.TakingOver // these objects need this station's replica until they run
			if m.StationID == station {
				left, undone = left+m.Homes, !m.IsDrained
			}
		}
		switch {
		case left == 0:
			return nil
		case undone:
			return errors.New("somebody has undone it meanwhile")
		case moved == nil:
			first, moved = left, cli.NewProgress(c.ErrOrStderr(), "of the objects have moved", int64(left))
			defer moved.Clear()
		}
		moved.Set(int64(first - left))
		if err := c.pause(250 * time.Millisecond); err != nil {
			return err
		}
	}
}
