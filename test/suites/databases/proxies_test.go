package databases

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// proxies are the commands of real proxies with configurations for Docker, by the name of their service. The configuration is /conf.
var proxies = map[string][]string{
	"nginx":   {"nginx", "-e", "stderr", "-c", "/conf"},
	"haproxy": {"haproxy", "-db", "-f", "/conf"},
}

// checkProxies checks that the proxies find the tasks on all nodes through the resolver at 127.0.0.11.
func (d *drill) checkProxies() {
	create := func(name string, args ...string) {
		d.operate(slices.Concat([]string{"service", "create", "--detach", "--no-resolve-image", "--stop-grace-period", "1s", "--network", "proxied", "--name", name}, args)...)
	}
	d.operate("network", "create", "--driver", "overlay", "proxied")
	create("web", "--mode", "global", "--hostname", "{{.Node.Hostname}}", "meshd/sample")
	for name, command := range proxies {
		d.operate("config", "create", name, "testdata/"+name+".conf")
		create(name, append([]string{"--config", "source=" + name + ",target=/conf", "apps/proxies"}, command...)...)
	}
	for name := range proxies {
		d.eventually(name+" spreads 30 requests over all nodes", func(ctx context.Context) error {
			from, err := d.containers(ctx, "web")
			if err != nil || len(from) == 0 {
				return fmt.Errorf("no task of web runs: %w", err)
			}
			out, err := from[0].exec(ctx, "sample", "get", "-n", "30", "-field", "hostname", "http://"+name+"/")
			if got := slices.Compact(slices.Sorted(strings.FieldsSeq(out))); err != nil || !slices.Equal(got, nodes) {
				return fmt.Errorf("answers from %q: %w", got, err)
			}
			return nil
		})
	}
	d.operate("service", "rm", "web", "nginx", "haproxy")
}
