package web_test

import (
	"context"
	"net/url"
	"os"
	"testing"

	"github.com/meshd/meshd/meshd"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/features/web"
	"github.com/meshd/meshd/meshd/features/web/webapi"
	"github.com/meshd/meshd/meshd/routing"
)

type stoppedProxy struct{ web.Machine }

func (stoppedProxy) Status(context.Context, *url.URL) (routing.Status, error) {
	return routing.Status{}, os.ErrNotExist
}

func TestHTTPStatusWithoutProxy(t *testing.T) {
	r := apitest.New(t, func(c *api.Config) { c.Features = meshd.Machine{Web: stoppedProxy{}}.Features() })
	r.Do("GET", webapi.Status.Path, nil).Want(404, "the HTTP proxy is not running")
}
