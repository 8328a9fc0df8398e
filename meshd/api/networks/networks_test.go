package networks_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

func TestNetworkCreate(t *testing.T) {
	r := apitest.New(t)
	r.Hosts = []overlay.HostRoute{{Prefix: netip.MustParsePrefix("192.0.2.0/24"), Device: "eth7", Gateway: netip.MustParseAddr("198.51.100.1")}}
	create := func(body string) apitest.Response { return r.Do("POST", "/v1.51/networks/create", body) }
	id := apitest.Decode[network.CreateResponse](create(`{"Name":"ov","Driver":"overlay","Attachable":true,"Labels":{"a":"b"}}`).Want(201, "Id")).ID
	n := apitest.Decode[network.Inspect](r.Do("GET", "/networks/ov", nil).Want(200, ""))
	if n.ID != id || n.Scope != "swarm" || n.Driver != "overlay" || !n.Attachable || n.Options["com.docker.network.driver.overlay.vxlanid_list"] != "4097" ||
		n.IPAM.Config[0].Subnet.String() != "10.0.0.0/24" || n.Labels["a"] != "b" {
		t.Fatalf("got %+v", n)
	}
	sub := func(name, subnet string) string {
		return `{"Name":"` + name + `","Driver":"overlay","IPAM":{"Driver":"default","Config":[{"Subnet":"` + subnet + `"}]}}`
	}
	create(sub("own", "10.7.0.0/24")).Want(201, "")
	sub6 := func(name, subnet string) string {
		return strings.Replace(sub(name, subnet), `"IPAM"`, `"EnableIPv6":true,"IPAM"`, 1)
	}
	create(sub6("six", "fd00:7::/64")).Want(201, "")
	create(`{"Name":"only6","Driver":"overlay","EnableIPv4":false,"EnableIPv6":true,"Options":{"a":"b"}}`).Want(201, "options without effect on overlay networks: a\"")
	create(`{"Name":"narrow","Driver":"overlay","Options":{"com.docker.network.driver.mtu":"1400","encrypted":""}}`).Want(201, `"Warning":""`)
	for name, want := range map[string]string{
		"ov": "true false", "six": "true true", "only6": "false true",
	} {
		n := apitest.Decode[network.Inspect](r.Do("GET", "/networks/"+name, nil).Want(200, ""))
		if got := fmt.Sprint(n.EnableIPv4, n.EnableIPv6); got != want {
			t.Errorf("network %s: IPv4 and IPv6 are %s, want %s", name, got, want)
		}
	}
	for _, c := range []struct {
		body   string
		status int
		text   string
	}{
		{`{"Name":"ov","Driver":"overlay"}`, 409, "network with name ov already exists"},
		{`{"Name":"mine","Driver":"overlay"}`, 409, "network with name mine already exists"},
		{`{"Name":"ov","Driver":"bridge"}`, 409, "network with name ov already exists"},
		{`{"Name":"bridge","Driver":"overlay"}`, 403, "pre-defined network"},
		{`{"Name":"a b","Driver":"overlay"}`, 400, "DNS name"},
		{`{"Name":"x","Driver":"odd","Scope":"swarm"}`, 400, "use overlay, bridge, ipvlan or macvlan"},
		{`{"Name":"x","Driver":"overlay","Ingress":true}`, 409, "already present"},
		{`{"Name":"x","Driver":"overlay","IPAM":{"Driver":"odd"}}`, 404, `plugin "odd" not found`},
		{`{"Name":"x","Driver":"overlay","EnableIPv4":false}`, 400, "IPv4 or IPv6 must be enabled"},
		{`{"Name":"x","Driver":"overlay","Options":{"com.docker.network.driver.mtu":"big"}}`, 400, "576 to 65535"},
		{`{"Name":"x","Driver":"overlay","Options":{"com.docker.network.driver.mtu":"575"}}`, 400, "576 to 65535"},
		{`{"Name":"x","Driver":"overlay","Options":{"mesh.multicast":"maybe"}}`, 400, "true or false"},
		{`{"Name":"x","Driver":"overlay","Ingress":true,"Options":{"mesh.multicast":"true"}}`, 400, "cannot have the option"},
		{sub("x", "fd00:9::/64"), 400, "to enable IPv6, use --ipv6"},
		{sub6("x", "fd00:7::/80"), 400, "fd00:7::/80 overlaps fd00:7::/64 of network six"},
		{sub6("x", "fd00:9::1/64"), 400, "it should be fd00:9::/64"},
		{sub6("x", "fd00:9::/127"), 400, "no addresses for tasks"},
		{sub6("x", "fe80::/64"), 400, "cannot be a subnet"},
		{sub6("x", "::ffff:10.9.0.0/120"), 400, "cannot be a subnet"},
		{`{"Name":"x","Driver":"overlay","EnableIPv4":false,"EnableIPv6":true,"IPAM":{"Config":[{"Subnet":"10.9.0.0/24"}]}}`, 400, "is not enabled"},
		{`{"Name":"x","Driver":"meshd"}`, 400, "overlay"},
		{`{"Name":"x","Driver":"overlay"} {`, 400, "invalid JSON"},
		{sub("x", "10.7.0.128/25"), 400, "10.7.0.128/25 overlaps 10.7.0.0/24 of network own"},
		{sub("x", "10.0.0.0/8"), 400, "Pool overlaps"},
		{sub("x", "10.255.3.0/24"), 400, "of network ingress"},
		{sub("x", "192.0.0.0/16"), 400, "192.0.0.0/16 overlaps a route of this host: 192.0.2.0/24 via 198.51.100.1 dev eth7"},
		{sub("x", "10.9.0.7/24"), 400, "it should be 10.9.0.0/24"},
		{sub("x", "nonsense"), 400, "invalid JSON"},
		{sub("x", "10.9.0.0/31"), 400, "no addresses for tasks"},
		{`{"Name":"x","Driver":"overlay","IPAM":{"Config":[{"Subnet":"10.9.0.0/24","Gateway":"10.8.0.1"}]}}`, 400, "gateway 10.8.0.1"},
		{`{"Name":"x","Driver":"overlay","IPAM":{"Config":[{"Subnet":"10.9.0.0/24","IPRange":"10.8.0.0/25"}]}}`, 400, "range"},
		{`{"Name":"x","Driver":"overlay","IPAM":{"Config":[{"Subnet":"10.9.0.0/24"},{"Subnet":"10.9.0.0/25"}]}}`, 400, "same network"},
		{`{"Name":"odd","Driver":"overlay","IPAM":{"Options":{"odd":"1"}},"Options":{"a":"b"}}`, 201, `options without effect on overlay networks: a, odd`},
	} {
		create(c.body).Want(c.status, c.text)
	}
}

// TestNoFreeSubnet checks that a network is removed and the client gets an error if the allocator has no free subnet.
func TestSubnetWithFloatingAddress(t *testing.T) {
	r := apitest.New(t)
	a := &store.Address{}
	a.Addr = netip.MustParseAddr("10.12.0.1")
	r.Create(a)
	r.Do("POST", "/networks/create", `{"Name":"x","Driver":"overlay","IPAM":{"Config":[{"Subnet":"10.12.0.0/24"}]}}`).Want(400, "floating address 10.12.0.1")
}

func TestNoFreeSubnet(t *testing.T) {
	r := apitest.New(t)
	r.Do("POST", "/networks/create", `{"Name":"full","Driver":"overlay","Labels":{"refuse":"no free subnet in the address pools"}}`).
		Want(400, "could not find an available, non-overlapping address pool among the defaults to assign to the network: no free subnet")
	r.Do("GET", "/networks/full", nil).Want(404, "not found")
}

func TestNetworkInspectIPAM(t *testing.T) {
	r := apitest.New(t)
	r.Do("POST", "/networks/create", `{"Name":"ov","Driver":"overlay","IPAM":{"Config":[
		{"Subnet":"10.9.0.0/24","Gateway":"10.9.0.254","IPRange":"10.9.0.128/25","AuxiliaryAddresses":{"a":"10.9.0.2"}},
		{"Subnet":"10.9.2.0/24","AuxiliaryAddresses":{"b":"10.9.2.2"}}]}}`).Want(201, "")
	got := apitest.Decode[network.Inspect](r.Do("GET", "/networks/ov", nil).Want(200, "")).IPAM.Config
	if len(got) != 2 || got[0].Gateway.String() != "10.9.0.254" || got[0].IPRange.String() != "10.9.0.128/25" ||
		len(got[0].AuxAddress) != 1 || got[0].AuxAddress["a"].String() != "10.9.0.2" || got[1].AuxAddress["b"].String() != "10.9.2.2" {
		t.Errorf("%+v", got)
	}
}

func TestNetworkListAndProxy(t *testing.T) {
	r := apitest.New(t)
	r.Do("POST", "/networks/create", `{"Name":"ov","Driver":"overlay"}`).Want(201, "")
	names := func(filters string) string {
		t.Helper()
		var out []string
		for _, n := range apitest.Decode[[]network.Summary](r.Do("GET", "/networks?filters="+url.QueryEscape(filters), nil).Want(200, "")) {
			out = append(out, n.Name+"/"+n.Scope)
		}
		return strings.Join(apitest.SortedWords(strings.Join(out, " ")), " ")
	}
	if got := names(``); got != "bridge/local ingress/swarm mine/local ov/swarm" {
		t.Errorf("list: %s", got)
	}
	for filter, want := range map[string]bool{"ov": true, "v": true, "ov2": false, "^o.*$": true, "o.2": false, "(": false} {
		// The fake engine ignores filters.
		if got := names(`{"driver":["overlay"],"name":{"` + filter + `":true}}`); strings.Contains(got, "ov/swarm") != want || strings.Contains(got, "ingress") {
			t.Errorf("filter name=%s: %s", filter, got)
		}
	}
	if got := names(`{"driver":["overlay"],"id":["ressi"]}`); !strings.Contains(got, "ingress/swarm") || strings.Contains(got, "ov/") {
		t.Errorf("filter with a part of an ID: %s", got)
	}
	if got := apitest.Decode[network.Inspect](r.Do("GET", "/networks/localingressid", nil).Want(200, "")); got.ID != "ingressid" || got.Driver != "overlay" {
		t.Errorf("by the engine's ID: %+v", got)
	}
	if got := apitest.Decode[network.Inspect](r.Do("GET", "/networks/host?scope=swarm", nil).Want(200, "")); got.ID != "host" {
		t.Errorf("host: %+v", got)
	}
	r.Do("GET", "/networks/mine?scope=swarm", nil).Want(404, "network mine not found")
	r.Do("GET", "/networks/mine?scope=local", nil).Want(200, "mineid")
	r.Do("GET", "/networks/nope", nil).Want(404, "network nope not found")

	r.Do("POST", "/v1.51/networks/create", `{"Name":"br","Driver":"bridge"}`).Want(201, "POST /v1.41/networks/create 53")
	if got := apitest.Decode[network.PruneReport](r.Do("POST", "/networks/prune", nil).Want(200, "")); !slices.Equal(got.NetworksDeleted, []string{"mine", "ov"}) {
		t.Errorf("pruned: %+v", got)
	}
	spare := "POST /v1.41/networks/prune?filters=" + url.QueryEscape(`{"label!":{"mesh.network":true}}`)
	if seen := r.Engine.Requests(); !slices.Contains(seen, spare) {
		t.Errorf("the engine may prune networks of the swarm: %q", seen)
	}
	keep := "/v1.41/networks/prune?filters=" + url.QueryEscape(`{"label!":{"keep":true}}`)
	if r.Do("POST", keep, nil).Want(200, ""); !slices.Contains(r.Engine.Requests(), "POST "+keep) {
		t.Errorf("the engine may prune networks that the user has excluded: %q", r.Engine.Requests())
	}
	form := func() {
		t.Helper()
		r.Do("POST", "/networks/prune", "filters=%7B%7D", "Content-Type", "application/x-www-form-urlencoded").Want(200, "mine")
	}
	form()

	// A worker has no store, and returns the networks of the swarm that its engine has.
	r.Node.SetState(swarm.LocalNodeStateActive, nil)
	form()
	if got := names(``); got != "bridge/local ingress/swarm mine/local" {
		t.Errorf("list of a worker: %s", got)
	}
	got := apitest.Decode[network.Inspect](r.Do("GET", "/networks/ingress", nil).Want(200, ""))
	if got.ID != "ingressid" || got.Scope != "swarm" || got.Options["com.docker.network.driver.overlay.vxlanid_list"] != "4096" {
		t.Errorf("on a worker: %+v", got)
	}
	r.Do("DELETE", "/networks/ingress", nil).Want(503, "Worker nodes")
}

// TestNetworkListStopsWithClient checks that matching regular expressions, which may take long, stops when the client
// disconnects.
func TestNetworkListStopsWithClient(t *testing.T) {
	r := apitest.New(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	request := httptest.NewRequest("GET", `/networks?filters={"name":["(x?){1000}$"]}`, nil).WithContext(ctx)
	w := httptest.NewRecorder()
	if r.Server.ServeHTTP(w, request); w.Code != wire.StatusClientClosed {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
}

// TestRemovedNetwork checks that a removed network is not visible and gets no new containers. The engine keeps it until
// its last container has been removed.
func TestRemovedNetwork(t *testing.T) {
	r := apitest.New(t)
	r.Engine.Networks = append(r.Engine.Networks, map[string]any{"Name": "gone", "Id": "localgoneid", "Driver": "meshd", "Labels": map[string]string{netopt.Network: "goneid"}})
	for _, ref := range []string{"gone", "localgoneid"} {
		r.Do("GET", "/networks/"+ref, nil).Want(404, "network "+ref+" not found")
		r.Do("DELETE", "/networks/"+ref, nil).Want(404, "network "+ref+" not found")
		r.Node.AttachErr = errdefs.ErrNotFound.WithMessage("network " + ref + " not found")
		r.Do("POST", "/containers/create", `{"HostConfig":{"NetworkMode":"`+ref+`"}}`).Want(404, "network "+ref+" not found")
	}
	if list := string(r.Do("GET", "/networks", nil).Want(200, "").Body); strings.Contains(list, "gone") {
		t.Errorf("the list contains the removed network: %s", list)
	}
	r.Node.AttachErr = nil
	r.Node.Plan = membertest.PlanFor("gone")
	r.Do("POST", "/containers/create", `{"HostConfig":{"NetworkMode":"gone"}}`).Want(201, "")
	if to := r.Node.Attached[len(r.Node.Attached)-1].Networks[0].Target; to != "gone" {
		t.Errorf("new network with the same name: the managers got %s, which may be the ID of the removed one", to)
	}
}

// TestNetworkRemoveAwaitsDetach removes a network just after its last container, which the node reports a moment later.
func TestNetworkRemoveAwaitsDetach(t *testing.T) {
	r := apitest.New(t)
	id := apitest.Decode[network.CreateResponse](r.Do("POST", "/networks/create", `{"Name":"ov","Driver":"overlay","Attachable":true}`).Want(201, "")).ID
	attached := &store.Task{}
	attached.ID, attached.DesiredState, attached.Status.State = "at1", swarm.TaskStateRunning, swarm.TaskStateRunning
	attached.Spec.NetworkAttachmentSpec = &swarm.NetworkAttachmentSpec{ContainerID: "c"}
	attached.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: id}}
	attached.NetworksAttachments = []swarm.NetworkAttachment{{Network: swarm.Network{ID: id}}}
	r.Create(attached)
	r.Do("DELETE", "/networks/ov", nil).Want(400, "is in use by task at1")
	removed := make(chan apitest.Response, 1)
	go func() { removed <- r.Do("DELETE", "/networks/ov", nil) }()
	select {
	case a := <-removed:
		t.Fatalf("got a response before the node's report: %+v", a)
	case <-time.After(100 * time.Millisecond):
	}
	r.Change(func(tx *store.Tx) error { tx.Remove(tx.Task("at1")); return nil })
	(<-removed).Want(204, "")
}
