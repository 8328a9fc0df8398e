package launch

import (
	"context"
	"net/http"
	"os"
	"path/filepath"

	"github.com/meshd/meshd/meshd/routing"
)

// Use returns the reports of the proxy and of all replaced ones that still drain, or os.ErrNotExist if there is none.
func (p *Proxy) Use(ctx context.Context) (all []map[string]routing.Use, _ error) {
	for i, sockets := 0, []string{p.socket()}; i < len(sockets); i++ {
		var report map[string]routing.Use
		one := Proxy{client: newClient(sockets[i])}
		if err := one.call(ctx, http.MethodGet, routing.UsePath, nil, &report); err == nil {
			all = append(all, report)
		} else if !absent(err) {
			return nil, err
		}
		if i == 0 { // only now, so that no process is missed during a handover
			replaced, _ := filepath.Glob(p.socket() + ".[0-9]*")
			sockets = append(sockets, replaced...)
		}
	}
	if all == nil {
		return nil, os.ErrNotExist
	}
	return all, nil
}
