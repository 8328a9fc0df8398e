package proxy

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/meshd/web/http1"
	"github.com/meshd/meshd/meshd/web/proxy/clients"
)

// overLimit counts a request that a limit has affected. value is the number that was exceeded, or zero.
func (x *exchange) overLimit(limit string, value int) {
	x.proxy.limits.Add(overlimit.Event{Limit: limit, Value: value, Service: x.target.service.Name, Client: x.client})
}

// countUnreadable counts a request of HTTP/1 whose headers could not be read, if a limit is the reason.
func (p *Proxy) countUnreadable(from string, err error) {
	client := clients.ParsePort(from).Addr()
	switch {
	case errors.Is(err, http1.ErrLongHead):
		p.limits.Add(overlimit.Event{Limit: overlimit.HTTPHeaderSize, Value: maxHeader, Client: client})
	case errors.Is(err, os.ErrDeadlineExceeded):
		p.limits.Add(overlimit.Event{Limit: overlimit.HTTPHeaderTime, Client: client})
	}
}

// limitMetrics writes how often each limit has taken effect, in Prometheus format.
func limitMetrics(w io.Writer, all []overlimit.Status) {
	const name = "meshd_http_over_limit_total"
	fmt.Fprintf(w, "# HELP %s Connections and requests that a limit of the proxy has affected.\n# TYPE %[1]s counter\n", name)
	totals := overlimit.Totals(all, true)
	for _, limit := range slices.Sorted(maps.Keys(totals)) {
		fmt.Fprintf(w, "%s{limit=%q} %d\n", name, limit, totals[limit])
	}
}
