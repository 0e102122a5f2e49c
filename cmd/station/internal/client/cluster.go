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
		return c.post(c.arg(0), "/api/cluster/remove", map[string]string{"station_id": c.arg(0)})
	}},
	{"recover", "yes", recoverCluster},
}

var memberCommands = []command{
	{"members", "output", func(c *call) error {
		return c.list("/api/cluster/stations", "stations", "id=station_id address=cluster_address active=is_active leader=is_master voter=is_voter version homes drained=is_drained syncing=is_copying lag=lag_seconds")
	}},
	{"move", "", func(c *call) error {
		return c.post(c.arg(0), "/api/cluster/move", map[string]string{"object_id": c.arg(0), "to_station": c.arg(1)})
	}},
	{"drain", "undo", drain},
}

var conflictCommands = []command{
	{"ls", "output", func(c *call) error {
		return c.list("/api/cluster/conflicts", "changes", "id=change_id object=object_id from=from_station")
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
	places := map[string]string{"cluster_listen": c.text("cluster-listen"), "advertise": c.text("advertise")}
	if err := c.do(request{method: http.MethodPost, path: "/api/cluster/init", json: places}, new(struct{})); err != nil {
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
	fmt.Fprintf(c.OutOrStdout(), "%s is the first station of a cluster. Others join at %s: on another machine, run\n\n  station serve --join %[2]s --join-token %s\n",
		cli.Visible(first.Station, ""), cli.Visible(first.Address, ""), token)
	return nil
}

// member of a cluster, as /cluster/stations has it.
type station struct {
	Station string `json:"station_id"`
	Address string `json:"cluster_address"`
	Leader  bool   `json:"is_master"`
	Homes   int    `json:"homes"`
	Taking  int    `json:"taking_over"`
	Drained bool   `json:"is_drained"`
}

// cluster is what /cluster/stations answers.
type cluster struct {
	Station  string `json:"station_id"` // which answers
	Stations []station
}

// memberTime is how long a station may take to start again as a member of a cluster.
const memberTime = time.Minute

// awaitMember waits until the station answers as a member of a cluster that decides, and gives
// what it says of itself. It starts again meanwhile, so that requests may fail.
func (c *call) awaitMember() (station, error) {
	before := c.Context()
	defer c.SetContext(before)
	ctx, cancel := context.WithTimeoutCause(before, memberTime, fmt.Errorf("the station has not become a member of the cluster within %v; its log says why", memberTime))
	defer cancel()
	c.SetContext(ctx)
	for {
		var all cluster
		_ = c.ask("/api/cluster/stations", &all) // it has no stations then
		for _, m := range all.Stations {
			if m.Station == all.Station && m.Leader && m.Address != "" {
				return m, nil
			}
		}
		if c.pause(100*time.Millisecond) != nil {
			return station{}, context.Cause(ctx)
		}
	}
}

// pause waits, and gives an error after an interrupt.
func (c *call) pause(d time.Duration) error {
	select {
	case <-c.Context().Done():
		return c.Context().Err()
	case <-time.After(d):
		return nil
	}
}

// joinToken asks for the secret with which stations join.
func (c *call) joinToken() (string, error) {
	var answer struct{ Token string }
	err := c.ask("/api/cluster/token", &answer)
	return cli.Visible(answer.Token, ""), err
}

func recoverCluster(c *call) error {
	const question = "Are most voters permanently lost? " +
		"This station becomes the only voter, and changes that only they had are lost. Continue?"
	if err := c.confirm(question); err != nil {
		return err
	}
	if err := c.do(request{method: http.MethodPost, path: "/api/cluster/recover"}, new(struct{})); err != nil {
		return err
	}
	if _, err := c.awaitMember(); err != nil {
		return err
	}
	fmt.Fprintln(c.OutOrStdout(), "the station decides alone now; others can join it again")
	return nil
}

func drain(c *call) error {
	var done struct {
		Message string
		Station string `json:"station_id"`
	}
	order := map[string]any{"station_id": c.arg(0), "undo": c.is("undo")}
	if err := c.do(request{method: http.MethodPost, path: "/api/cluster/drain", json: order}, &done); err != nil {
		return err
	}
	if !c.is("undo") {
		if err := c.awaitDrained(done.Station); err != nil {
			return err
		}
		done.Message = "The station runs no objects any more: you can stop it"
	}
	fmt.Fprintf(c.OutOrStdout(), "%s: %s\n", cli.Visible(done.Station, ""), cli.Visible(done.Message, ""))
	return nil
}

// awaitDrained waits until other stations run all objects that a station had, and shows how many do.
func (c *call) awaitDrained(station string) error {
	var moved *cli.Progress
	for first := 0; ; {
		var all cluster
		if err := c.ask("/api/cluster/stations", &all); err != nil {
			return err
		}
		left, undone := 0, false
		for _, m := range all.Stations {
			left += m.Taking // they need this station's copy until they run
			if m.Station == station {
				left, undone = left+m.Homes, !m.Drained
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
