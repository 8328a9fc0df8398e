package meshapi

import (
	"context"
	"net/url"
	"strings"

	"github.com/meshd/meshd/meshd/report"
)

// OnNode returns the path under which a manager serves a report about the data plane of a node.
func OnNode(node, path string) string {
	return NodesPath + url.PathEscape(node) + strings.TrimPrefix(path, "/mesh")
}

// Proof waits until a node that has just joined has tested its network, and returns the findings.
func (c Client) Proof(ctx context.Context, node string) (found []report.Finding, err error) {
	err = c.Get(ctx, OnNode(node, report.ProofPath), nil, &found)
	return found, err
}
