package ipvs_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/netip"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/nat"
)

// Port 8080 of the node 192.0.2.1 leads to two backends in turn. Here their addresses belong to the same machine. It needs root.
func Example() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	balancer := ipvs.NewReconciler(nat.New(), ipvs.ReconcilerConfig{})
	defer balancer.Close() // the rules stay in the kernel
	err := balancer.Set(ipvs.State{
		NodeAddrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")},
		MeshVNI:   4096,
		Services: []ipvs.Service{{
			Key:       ipvs.Key{VNI: 4096, Port: 8080, Protocol: ipvs.TCP},
			Algorithm: ipvs.RoundRobin,
			Backends: []ipvs.Backend{
				{Addr: netip.MustParseAddr("192.0.2.2"), Port: 80},
				{Addr: netip.MustParseAddr("192.0.2.3"), Port: 80},
			},
		}},
	})
	if err != nil {
		log.Fatal(err)
	}
	go balancer.Run(ctx) // repairs what other programs change

	backends, err := net.Listen("tcp4", ":80")
	if err != nil {
		log.Fatal(err)
	}
	defer backends.Close()
	for range 2 {
		client, err := net.Dial("tcp", "192.0.2.1:8080")
		if err != nil {
			log.Fatal(err)
		}
		server, err := backends.Accept()
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(client.RemoteAddr(), "->", server.LocalAddr())
		client.Close()
		server.Close()
	}
	// Unordered output:
	// 192.0.2.1:8080 -> 192.0.2.2:80
	// 192.0.2.1:8080 -> 192.0.2.3:80
}
