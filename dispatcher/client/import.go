package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// Import takes over drivers of another dispatcher. It is safe to repeat, so it
// retries after a lost response.
//
// Errors: *APIError, with Status 409 if the cluster has another framework; ErrUnavailable. Refused
// drivers are not an error: check their outcomes.
func (c *Client) Import(ctx context.Context, r api.ImportRequest) (*api.ImportResponse, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	a, err := c.do(ctx, &request{method: http.MethodPost, path: "/v1/admin/import", body: body, key: NewKey()})
	if err != nil {
		return nil, err
	}
	out := new(api.ImportResponse)
	return out, a.decode(out)
}

// ImportRecord returns what the other dispatcher had stored when its drivers were imported. For a node that is too
// old to know, the record is empty and not Supported.
func (c *Client) ImportRecord(ctx context.Context) (*api.ImportRecord, error) {
	out := new(api.ImportRecord)
	err := c.get(ctx, "/v1/admin/import/record", out)
	if refused := new(APIError); errors.As(err, &refused) {
		switch refused.Status {
		case http.StatusBadRequest, http.StatusNotFound, http.StatusNotImplemented:
			return out, nil
		}
	}
	return out, err
}
