package lint

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/meshd/meshd/orchestrator/label"
)

func TestMistakes(t *testing.T) {
	for _, c := range []struct {
		at          label.Place
		key, advice string
	}{
		{label.OnService, "mesh.publish", ""},
		{label.OnService, "mesh.publish.5432", ""},
		{label.OnService, "mesh.port.metrics", ""},
		{label.OnService, "mesh.http.api.header.X-Id", ""},
		{label.OnService, "meshctl.import.stopped", ""},
		{label.OnService, "mesh", ""},
		{label.OnService, "mesh-version", ""},
		{label.OnCluster, "mesh.volume", ""},
		{label.OnNode, "mesh.disk-full", ""},
		{label.OnService, "mesh.publsh", "mean mesh.publish$"},
		{label.OnService, "mesh.publish ", "mean mesh.publish$"},
		{label.OnService, "MESH.PUBLISH", "mean mesh.publish$"},
		{label.OnService, "meshd.publish", "mean mesh.publish$"},
		{label.OnService, "mesh_publish", "mean mesh.publish$"},
		{label.OnService, "mesh.pubilsh.5432", "mean mesh.publish.5432$"},
		{label.OnService, "mesh.bl", "mean mesh.lb$"},
		{label.OnService, "mesh.https.api.header.X-Id", "mean mesh.http.api.header.X-Id$"},
		{label.OnService, "mesh.htp.rate", "mean mesh.http.rate$"},
		{label.OnService, "mesh.http", "mean mesh.http.host$"},
		{label.OnService, "mesh.host", "mean mesh.http.host$"},
		{label.OnService, "mesh.zone", "^remove it, or look up"},
		{label.OnService, "mesh.engine-socket", "--container-label"},
		{label.OnService, "mesh.weight", "node update"},
		{label.OnService, "mesh.acme.email", "whole cluster"},
		{label.OnTask, "mesh.http.host", "^set it on the service"},
		{label.OnTask, "mesh.publsh", "mean mesh.publish; set it on the service"},
		{label.OnContainer, "mesh.privileged", "containers of a service"},
		{label.OnNetwork, "mesh.encrypted", "--opt encrypted"},
		{label.OnNode, "mesh.allow-privileged", "meshd sets it"},
	} {
		m, found := mistake(c.at, c.key)
		if found != (c.advice != "") || !regexp.MustCompile(c.advice).MatchString(m.Advice) {
			t.Errorf("%q on %s: %+v, %v; want the advice %q", c.key, c.at, m, found, c.advice)
		}
	}
}

func TestMistakesAreLimited(t *testing.T) {
	labels := map[string]string{}
	for i := range 1000 {
		labels[fmt.Sprint("mesh.", i)] = ""
	}
	if n := len(Container(labels)); n != maxMistakes {
		t.Errorf("%d mistakes, want %d", n, maxMistakes)
	}
}

func FuzzMistake(f *testing.F) {
	for _, key := range []string{"mesh.", "mesh.htp.`reboot`", "mesh.\x1b[2J\n", "mesh.publsh." + strings.Repeat("1", 5000)} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		m, found := mistake(label.OnSecret, key)
		if text := m.Says + m.Advice; len(text) > 1200 || strings.ContainsAny(text, "`\n\x1b") || strings.HasPrefix(key, prefix) && !found {
			t.Errorf("%q: %+v, %v", key, m, found)
		}
	})
}
