package meshapi

import (
	"context"
	"net/http"
	"net/url"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/report"
)

// Proof waits until a node that has just joined has tested its network, and returns the findings.
func (c Client) Proof(ctx context.Context, node string) ([]report.Finding, error) {
	path := endpoint.Spec{Path: report.ProofPath}.PathOn(url.PathEscape(node))
	return endpoint.Decode[[]report.Finding](c.Open(ctx, http.MethodGet, path, nil, nil))
}
