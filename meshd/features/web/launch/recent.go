package launch

import (
	"context"
	"net/http"
	"net/url"

	"github.com/meshd/meshd/meshd/routing/recent"
)

// Recent passes a query of recent.Path on to the proxy. It returns nothing if no proxy responds.
func (p *Proxy) Recent(ctx context.Context, query url.Values) (reports map[string]recent.Report) {
	_ = p.call(ctx, http.MethodGet, recent.Path+"?"+query.Encode(), nil, &reports)
	return reports
}
