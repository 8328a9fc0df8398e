package builder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
)

// addProxies passes the proxies in the client's configuration to a build, except for those that it sets itself.
func (b *Builder) addProxies(options map[string]string) {
	own := map[string]bool{} // BuildKit ignores the case of these arguments
	for key := range options {
		own[strings.ToLower(key)] = true
	}
	for name, value := range b.cli.ConfigFile().ParseProxyConfig(b.cli.DockerEndpoint().Host, nil) {
		if key := "build-arg:" + name; !own[strings.ToLower(key)] {
			options[key] = *value
		}
	}
}

// resolveHostGateway replaces host-gateway in the extra hosts, because BuildKit takes only addresses.
func (b *Builder) resolveHostGateway(ctx context.Context, options map[string]string) error {
	hosts := strings.Split(options[HostsOption], ",")
	for i, host := range hosts {
		if name, ok := strings.CutSuffix(host, "=host-gateway"); ok {
			addr, err := b.hostGateway(ctx)
			if err != nil {
				return fmt.Errorf("extra_hosts: the engine has no address for host-gateway, so give one for %s: %w", name, err)
			}
			hosts[i] = name + "=" + addr
			options[HostsOption] = strings.Join(hosts, ",")
		}
	}
	return nil
}

// hostGateway returns the address that the engine reports. Engine 20.10 reports none, and uses that of its bridge by default.
func (b *Builder) hostGateway(ctx context.Context) (string, error) {
	workers, err := b.client.ListWorkers(ctx)
	if err != nil {
		return "", err
	}
	for _, w := range workers {
		if addr := w.Labels["org.mobyproject.buildkit.worker.moby.host-gateway-ip"]; addr != "" {
			return addr, nil
		}
	}
	bridge, err := b.cli.Client().NetworkInspect(ctx, network.NetworkBridge, client.NetworkInspectOptions{})
	if pools := bridge.Network.IPAM.Config; len(pools) > 0 { // the gateway is missing after the engine's first start
		return cmp.Or(pools[0].Gateway, pools[0].Subnet.Addr().Next()).String(), nil
	}
	return "", cmp.Or(err, errors.New("its bridge has no subnet"))
}
