package observe

import (
	"reflect"
	"testing"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
)

func TestActivity(t *testing.T) {
	f := twoNodes()
	f.flows = webFlows(4) // the first one is closed
	f.flows[3].Idle = time.Minute
	f.flows = append(f.flows, ebpf.Flow{
		Key: f.flows[0].Key, Service: "web", Protocol: ipvs.TCP, Origin: ebpf.OriginNode, Client: ap("10.0.1.1:4"), To: ap("10.0.1.2:80"), Backend: ap("10.0.1.12:80"),
		Closing: true, Idle: time.Minute,
	})
	f.engineDirs = []string{"", t.TempDir()}
	a, err := f.observer(t).Activity(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var vip Traffic
	for _, way := range a.Traffic {
		if len(way.Clients) > 0 {
			vip = way
		}
	}
	if vip.Service != "web" || vip.Connections != 7 || vip.Failures != 6 {
		t.Errorf("got %+v", vip)
	}
	if want := []Client{{Origin: "container", Service: "s2", Port: 80, Open: 3, Recent: 3}}; !reflect.DeepEqual(vip.Clients, want) {
		t.Errorf("clients %+v, want %+v", vip.Clients, want)
	}
	l := a.Load
	if l.AllSeconds <= l.BusySeconds || l.BusySeconds <= 0 || l.MemoryUsed == 0 || l.MemoryUsed >= l.MemoryTotal || l.DiskFree == 0 || l.DiskFree > l.DiskTotal {
		t.Errorf("load %+v", l)
	}
}
