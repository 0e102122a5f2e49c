package api

import (
	"context"
	"reflect"
	"strconv"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/id"
)

// operation describes one API endpoint: an HTTP method and a path.
type operation struct {
	// pattern is "METHOD PATH". A path parameter such as {n} matches one segment, but {name} matches the rest of the path,
	// because file names contain slashes. Handlers read the decoded value with x.r.PathValue.
	pattern string
	// summary describes the operation in the OpenAPI document. It is an imperative phrase without a final period.
	summary string
	// action names the operation in the audit trail, in the form "noun.verb". Mutating operations are always recorded, using the pattern as
	// the name if action is empty. Other operations are recorded only if they set action.
	action string
	// at selects the station that serves the request. It is set only for paths under /api/objects/{id}, and for backups.
	at placement
	// needs is the required access right. An operation that does not set this field is refused for every caller.
	needs right
	// scoped indicates that the handler itself limits its work to the objects in x.scope(). If scoped is not set, an operation without an
	// object in its path is refused for a token that is limited to specific objects.
	scoped bool
	// instance says whether the object in the path may be an instance.
	instance instanceUse
	// editsState marks an operation that changes keys. It is refused for a script with instances, whose keys are its index.
	editsState bool
	// body describes the request body. Every POST and PUT must set this field, to noBody if the operation takes no body.
	body *content
	// serve is the handler, wrapped by returns or writes.
	serve handler
	// pathParams declares the path parameters that are not strings.
	pathParams params
	// params declares the accepted query parameters.
	params params
	// otherParams makes the operation also accept query parameters that params does not declare.
	otherParams bool
	// required names the query parameter that the request must have, if any.
	required string
	// readOnly marks a POST that changes nothing. Like a GET, such a request is canceled when its client disconnects.
	readOnly bool
	// timeout limits the handler's context. Zero means operationTimeout.
	timeout time.Duration
}

// Special values of operation.timeout.
const (
	untimed = -1 // the handler streams a body or waits for long work, and enforces its own deadlines
	endless = -2 // the handler runs until the client disconnects or the station stops
)

// placement selects which station in a cluster serves a request about an object. Every station has the object's source,
// but only the object's home has the current data.
type placement string

const (
	home       placement = "home"        // the station that runs the object
	syncedHome placement = "synced home" // the home, once it has caught up with the previous home
	anyStation placement = "any station" // the station that received the request

	backupStation placement = "backup station" // the station that is in charge of scheduled backups
)

// args holds the last value of each query parameter. The dispatcher has checked the values against their declared types.
type args map[string]string

// is returns the value of an asTrue parameter.
func (p args) is(name string) bool { return p[name] == "true" }

// number returns the value of an integer parameter, or absent if the request has none.
func (p args) number(name string, absent int) int {
	if n, err := strconv.Atoi(p[name]); err == nil {
		return n
	}
	return absent
}

// handler serves an operation and describes its successful responses.
type handler struct {
	run      func(dispatcher, context.Context, id.Object, args) (apitypes.Response, error) // nil result: the response is already written
	response *content
	statuses []int // defaults to 200 if empty
}

// returns wraps a handler method whose result is sent as JSON. The result type determines the schema in the OpenAPI document.
// The method returns nil if it has forwarded the request to another station.
func returns[H binder[H], T apitypes.Response](serve func(H, context.Context, id.Object, args) (*T, error), statuses ...int) handler {
	run := func(x dispatcher, ctx context.Context, object id.Object, p args) (apitypes.Response, error) {
		var h H
		response, err := serve(h.bind(x.exchange, x.components), ctx, object, p)
		if err != nil || response == nil {
			return nil, err
		}
		return *response, nil
	}
	return handler{run: run, response: jsonBody[T](), statuses: statuses}
}

// writes wraps a handler method that writes its own response.
func writes[H binder[H]](serve func(H, context.Context, id.Object, args) error, response *content, statuses ...int) handler {
	run := func(x dispatcher, ctx context.Context, object id.Object, p args) (apitypes.Response, error) {
		var h H
		return nil, serve(h.bind(x.exchange, x.components), ctx, object, p)
	}
	return handler{run: run, response: response, statuses: statuses}
}

// content describes the body of a request or response for the OpenAPI document.
type content struct {
	mediaType string
	schema    reflect.Type // type of a JSON body, or of each event's data in a stream
	optional  bool         // a request may omit the body
}

var (
	noBody      = &content{}
	rawBody     = &content{mediaType: "*/*"}
	textBody    = &content{mediaType: "text/plain"}
	csvBody     = &content{mediaType: "text/csv"}
	htmlBody    = &content{mediaType: "text/html"}
	archiveBody = &content{mediaType: tarType}
	eventStream = &content{mediaType: "text/event-stream", schema: reflect.TypeFor[apitypes.ChangeEvent]()}
)

func jsonBody[T any]() *content {
	return &content{mediaType: "application/json", schema: reflect.TypeFor[T]()}
}

func optional(c *content) *content {
	return &content{mediaType: c.mediaType, schema: c.schema, optional: true}
}
