package api

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/id"
)

// rollbackRequest is the body of a rollback.
type rollbackRequest struct {
	Version json.Number `json:"version_id"` // a number or a string of digits
	Author  string      `json:"author"`
	Message string      `json:"message"`
}

// rollback serves POST /api/objects/{id}/rollback.
func (x *exchange) rollback(ctx context.Context, object id.Object, _ args) (fields, error) {
	var request rollbackRequest
	if err := x.order("rollback", &request); err != nil {
		return nil, err
	}
	return x.rollbackTo(ctx, object, request)
}

// rollbackTo saves the source of an earlier version as a new version.
func (x *exchange) rollbackTo(ctx context.Context, object id.Object, request rollbackRequest) (fields, error) {
	if err := x.unconditional("If-None-Match"); err != nil {
		return nil, err
	}
	version, err := versionNumber(request.Version.String())
	if err != nil {
		return nil, err
	}
	match, err := x.ifMatch(ctx, object)
	if err != nil {
		return nil, err
	}
	p := sources.Publication{Object: object, Author: request.Author, Message: request.Message, IfMatch: match}
	done, err := x.Sources.Rollback(ctx, p, version)
	if err != nil {
		return nil, err
	}
	x.setETag(done.Hash)
	return fields{
		"message", fmt.Sprintf("Rolled back to version %d", version),
		"version_id", version,
		"new_version_id", done.Version,
		"object_id", object,
	}, nil
}
