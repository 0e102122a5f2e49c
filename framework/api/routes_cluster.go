package api

import "github.com/dbbasic/station/framework/api/apitypes"

// clusterOperations manage a cluster's stations and its replication conflicts.
var clusterOperations = []operation{
	{
		pattern: "GET /api/cluster/info",
		summary: "Get this station's ID, address and role",
		needs:   read,
		serve:   returns(clusterHandler.clusterInfo),
	},
	{
		pattern: "GET /api/cluster/stations",
		summary: "List the stations in the cluster",
		needs:   read,
		serve:   returns(clusterHandler.clusterStations),
	},
	{
		pattern: "POST /api/cluster/init",
		summary: "Create a Raft cluster with this station as its first member",
		action:  "cluster.init",
		needs:   admin,
		body:    optional(jsonBody[apitypes.InitRequest]()),
		serve:   returns(clusterHandler.clusterInit),
	},
	{
		pattern: "GET /api/cluster/token",
		summary: "Get the secret token that stations need to join the cluster",
		action:  "cluster.token",
		needs:   admin,
		serve:   returns(clusterHandler.clusterToken),
	},
	{
		pattern: "POST /api/cluster/remove",
		summary: "Drain a station and remove it from the cluster permanently",
		action:  "cluster.remove",
		needs:   admin,
		timeout: untimed,
		body:    jsonBody[apitypes.RemoveRequest](),
		serve:   returns(clusterHandler.clusterRemove),
	},
	{
		pattern: "POST /api/cluster/recover",
		summary: "Restart this station as the only voter after the other voters are lost",
		action:  "cluster.recover",
		needs:   admin,
		body:    noBody,
		serve:   returns(clusterHandler.clusterRecover),
	},
	{
		pattern: "POST /api/cluster/move",
		summary: "Move an object to another station",
		action:  "cluster.move",
		needs:   admin,
		timeout: untimed,
		body:    jsonBody[apitypes.MoveRequest](),
		serve:   returns(clusterHandler.move),
	},
	{
		pattern: "POST /api/cluster/drain",
		summary: "Drain a station by moving all its objects away, or undo a drain",
		action:  "cluster.drain",
		needs:   admin,
		body:    optional(jsonBody[apitypes.DrainRequest]()),
		serve:   returns(clusterHandler.drain),
	},
	{
		pattern: "GET /api/cluster/conflicts",
		summary: "List unresolved replication conflicts",
		needs:   read,
		serve:   returns(clusterHandler.conflicts),
	},
	{
		pattern: "GET /api/cluster/conflicts/{id}",
		summary: "Get the changes in a conflict",
		needs:   read,
		serve:   returns(clusterHandler.conflict),
	},
	{
		pattern: "DELETE /api/cluster/conflicts/{id}",
		summary: "Resolve a conflict by discarding its changes",
		action:  "conflict.discard",
		needs:   admin,
		serve:   returns(clusterHandler.discardConflict),
	},
	{
		pattern: "POST /api/cluster/conflicts/{id}/apply",
		summary: "Resolve a conflict by applying its changes",
		action:  "conflict.apply",
		needs:   admin,
		params:  params{{"force", asTrue}},
		body:    noBody,
		serve:   returns(clusterHandler.applyConflict),
	},
}
