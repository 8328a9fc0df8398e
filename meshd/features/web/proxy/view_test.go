package proxy

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/meshd/meshd/meshd/routing"
)

// BenchmarkNewView measures a change of one task with 1,000 routes.
func BenchmarkNewView(b *testing.B) {
	s := routing.State{HTTP: []string{":80"}, HTTPS: []string{":443"}}
	for i := range 1000 {
		var tasks []routing.Task
		for j := range 5 {
			tasks = append(tasks, routing.Task{ID: fmt.Sprint(i, "-", j), Weight: 1, Forwards: map[uint16]netip.AddrPort{
				80: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, 1}), uint16(20000+5*i+j)),
			}})
		}
		s.Services = append(s.Services, service(fmt.Sprint("service", i), fmt.Sprintf("host=shop%d.example path=/api", i), tasks...))
	}
	v := newView(s, nil)
	for b.Loop() {
		v = newView(s, v)
	}
}
