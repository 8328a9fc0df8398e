package dns_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/netip"
	"time"

	"github.com/meshd/meshd/dns"
)

// The client at 127.0.0.1 resolves the names of its own network, and not those of another.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	listen := netip.MustParseAddrPort("127.0.0.1:5300")
	server := dns.New(dns.Config{})
	server.Set(dns.State{
		Listen: []netip.AddrPort{listen},
		Zones: map[string]dns.Zone{
			"front": {Names: map[string]dns.Name{"web": {Addrs: []netip.Addr{netip.MustParseAddr("10.0.1.2")}}}},
			"back":  {Names: map[string]dns.Name{"db": {Addrs: []netip.Addr{netip.MustParseAddr("10.0.2.2")}}}},
		},
		Clients: map[netip.Addr]dns.Client{listen.Addr(): {Zones: []string{"front"}}},
	})
	go server.Run(ctx)
	for len(server.Probe(ctx, time.Second)) > 0 {
		if ctx.Err() != nil {
			log.Fatal("the server does not listen")
		}
		time.Sleep(10 * time.Millisecond)
	}

	client := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, listen.String())
	}}
	for _, name := range []string{"web.", "db."} {
		addrs, _ := client.LookupHost(ctx, name)
		fmt.Println(name, addrs)
	}
	// Output:
	// web. [10.0.1.2]
	// db. []
}
