package launch

import (
	"net/http"

	"github.com/meshd/meshd/meshd/web/recent"
)

// ServeRecent passes a request for recent.Path on to the proxy.
func (p *Proxy) ServeRecent(w http.ResponseWriter, r *http.Request) {
	var body []byte
	if err := p.call(r.Context(), http.MethodGet, recent.Path+"?"+r.URL.RawQuery, nil, &body); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_, _ = w.Write(body)
}
