package main

import "testing"

func TestDeployWarnsOfNetworkOptions(t *testing.T) {
	s := newShop(t)
	s.edit("{ipam:", `{driver_opts: {multicast: "true", com.docker.network.driver.mtu: 1400}, ipam:`)
	s.want(0, "deploy", "without effect on overlay networks: multicast", "!no subnet")
	s.want(0, "deploy", "!exists without")
	s.edit("{ipam:", `{driver_opts: {mesh.multicast: "true"}, ipam:`)
	for _, command := range []string{"diff", "deploy"} {
		s.want(0, command, `shop_default exists without the option "mesh.multicast=true"`)
	}
}
