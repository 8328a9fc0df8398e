package tasknetwork

import (
	"fmt"
	"net/netip"
)

// subject is one of the containers that are compared. Each publishes its own ports, from base on.
type subject struct {
	host
	name string
	node host
	base uint16
}

// The ports of a subject, as offsets.
const (
	onAll      = iota // its program listens on all addresses
	onIPv4            // ... on 0.0.0.0
	onEth0            // ... on the addresses of eth0
	onLoopback        // ... on 127.0.0.1
	onNothing
	renumbered // the published port leads to onAll
	relayPorts // the first of a range for UDP, as for a TURN server
	lastPort   = relayPorts + 63

	// redirected is added to a port that a rule of the host redirects.
	redirected = 1000
	// echoPort is that of the servers outside of containers.
	echoPort = 5000
	// The last bytes of addresses on the lab's link.
	nameServer, furtherAddr = 153, 154
)

const project = `
services:
  %[1]s:
    image: meshd/sample:latest
    command: [sleep, 24h]
    restart: always
    cap_add: [NET_ADMIN]
    dns: [%[2]s]
    ports: ["%[3]d-%[4]d:%[3]d-%[4]d", "%[3]d-%[4]d:%[3]d-%[4]d/udp", "%[5]d:%[3]d", "%[5]d:%[3]d/udp", "%[6]d-%[7]d:%[6]d-%[7]d/udp"]
    networks: {default: {aliases: [own, own.example.test]}}
    deploy: {placement: {constraints: [node.hostname == %[8]s]}}
networks:
  default: {enable_ipv6: true}
`

// startSubjects runs the same project with Docker Compose and on both nodes. The first subject is the plain container.
func (s *site) startSubjects() []subject {
	all := []subject{{name: "plain", base: 6000}, {name: "near", base: 6100}, {name: "far", base: 6200}}
	for i := range all {
		c, node := &all[i], i/2
		file := c.name + "/compose.yaml"
		s.save(file, fmt.Sprintf(project, c.name, s.labAddr(0, nameServer),
			c.base, c.base+onNothing, c.base+renumbered, c.base+relayPorts, c.base+lastPort, s.infos[node].Name))
		label := "com.docker.swarm.service.name=" + c.name + "_" + c.name
		if i == 0 {
			s.compose("-f", file, "up", "--detach")
			label = "com.docker.compose.service=plain"
		} else {
			s.meshctl("compose", "-f", file, "up", "--detach")
		}
		c.host, c.node = s.container(node, label), s.nodes[node]
		serveEcho(s.t, c.host, "", netip.AddrPortFrom(netip.IPv6Unspecified(), c.base+onAll))
		serveEcho(s.t, c.host, "4", netip.AddrPortFrom(netip.IPv4Unspecified(), c.base+onIPv4))
		serveEcho(s.t, c.host, "4", netip.AddrPortFrom(c.addrs[0], c.base+onEth0))
		serveEcho(s.t, c.host, "6", netip.AddrPortFrom(c.addrs[1], c.base+onEth0))
		serveEcho(s.t, c.host, "4", netip.AddrPortFrom(loopback[0], c.base+onLoopback))
	}
	serveEcho(s.t, s.client, "4", netip.AddrPortFrom(s.client.addrs[0], echoPort))
	serveEcho(s.t, s.client, "6", netip.AddrPortFrom(s.client.addrs[1], echoPort))
	for _, n := range s.nodes {
		serveEcho(s.t, n, "", netip.AddrPortFrom(netip.IPv6Unspecified(), echoPort))
	}
	return all
}

var loopback = [2]netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.IPv6Loopback()}
