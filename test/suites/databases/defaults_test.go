package databases

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/need"
	"github.com/meshd/meshd/test/support/probe"
)

// webService is the service of testdata/shop.yaml.
const webService = "shop_web"

func TestDefaults(t *testing.T) {
	need.Lab(t)
	need.Full(t)
	b := newBlackout(t, servicesOf("postgres")...)
	defer func() {
		if t.Failed() {
			b.dump()
		}
	}()
	b.loadImages("apps/databases.tar", "apps/client.tar", "sample.tar")
	b.operate("stack", "deploy", "--resolve-image", "never", "--compose-file", "testdata/shop.yaml", "shop")
	b.install()
	b.require("all services run", b.converged)
	b.awaitWrites(b.stacks())
	b.require("all nodes encrypt", b.allEncrypt)

	b.updateUnderLoad()

	b.cutWhileWriting("an update")
	b.wantData()
	b.must(b.checkVolumes())
}

// allEncrypt returns an error unless each node reaches both others through WireGuard.
func (b *blackout) allEncrypt(ctx context.Context) error {
	const want = `meshd_peers{transport="wireguard"} 2`
	for _, n := range b.nodes {
		got, err := b.outside(ctx, `curl -sf --unix-socket "$1" http://meshd/metrics | grep ^meshd_peers`, n.Socket)
		if err != nil || !strings.Contains(got, want) {
			return fmt.Errorf("%s has %q, want %s (error: %v)", n.Name, got, want, err)
		}
	}
	return nil
}

// updateUnderLoad gives the web service another image, while clients call its port on each node. No call may fail.
func (d *drill) updateUnderLoad() {
	var probes []*probe.Probe
	for _, n := range d.nodes {
		p, err := probe.Start(d.lab.Lab, probe.Spec{
			Node: lab.Client, Sample: need.Path("bin/sample"), Target: "http://" + n.Address + ":8080/",
			Every: 20 * time.Millisecond, Timeout: 2 * time.Second,
		})
		d.must(err)
		defer p.Stop()
		probes = append(probes, p)
	}
	d.require("all clients call", func(context.Context) error {
		for _, p := range probes {
			if len(p.Between(time.Time{}, time.Now())) == 0 {
				return fmt.Errorf("%v has made no call", p)
			}
		}
		return nil
	})

	d.meshctl("service", "update", "--quiet", "--no-resolve-image", "--image", "meshd/sample:2", webService)
	d.require("the old tasks have ended", d.converged)
	running, err := d.containers(d.t.Context(), webService)
	d.must(err)
	for _, c := range running {
		got, err := docker(d.t.Context(), c.node.Engine, "inspect", "--format", `{{index .Config.Labels "meshd.sample.version"}}`, c.id)
		if got != "2\n" {
			d.t.Errorf("%s runs version %q after the update, want 2 (error: %v)", c.name, got, err)
		}
	}

	for _, p := range probes {
		d.must(p.Stop()) // waits for calls in progress
		all, failed := p.Between(time.Time{}, time.Now()), p.Failures(time.Time{}, time.Now())
		d.t.Logf("%v: %d of %d calls failed", p, len(failed), len(all))
		if len(failed) > 0 {
			d.t.Errorf("%v: want no failed call, the first is %v", p, failed[0])
		}
	}
}
