package main

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
)

func TestUpdateResolvesTheImage(t *testing.T) {
	d, digest := &maliciousDaemon{}, "sha256:"+strings.Repeat("a", 64)
	t.Setenv(client.EnvOverrideHost, "unix://"+string(clitest.Daemon(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/distribution/app:") {
			fmt.Fprintf(w, `{"Descriptor":{"digest":%q}}`, digest)
			return
		}
		d.ServeHTTP(w, r)
	})))
	for _, c := range []struct{ flags, image, warning string }{
		{"--image app", "app:latest@" + digest, ""},
		{"--image app --no-resolve-image", "app:latest", ""},
		{"--image other", "other:latest", "to record its digest. Each node"},
	} {
		_, errs, err := meshctlHere(t, "", strings.Fields("service update --detach s1 "+c.flags)...)
		if err != nil {
			t.Fatal(err)
		}
		if got := d.updated.TaskTemplate.ContainerSpec.Image; got != c.image || !strings.Contains(errs, c.warning) {
			t.Errorf("%s: image %s and warnings %q, want %s and %q", c.flags, got, errs, c.image, c.warning)
		}
	}
}
