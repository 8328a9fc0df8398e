package dispatcher

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/attachments"
	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

// onNetworks returns a reported container for which the node sent no attach request.
func onNetworks(name string, networks ...string) protocol.Attached {
	c := protocol.Attached{TaskID: store.NewID(), ContainerID: containerIDFor(name), Name: name, Running: true}
	for _, id := range networks {
		c.Networks = append(c.Networks, protocol.AttachedTo{ID: id})
	}
	return c
}

func (w *testCluster) label(node, key, value string) {
	w.Change(func(tx *store.Tx) {
		n := *tx.Node(node)
		n.Spec.Labels = map[string]string{key: value}
		tx.Update(&n)
	})
}

func TestReportOnNetworkThatIsNotAttachable(t *testing.T) {
	w, d := newAttachTestCluster(t)
	reply, err := d.reconcileAttached(t.Context(), "n3", protocol.AttachedReport{Containers: []protocol.Attached{onNetworks("made-up", dispatchertest.MeshNet, dispatchertest.UserNet)}})
	if err != nil {
		t.Fatal(err)
	}
	if len(reply.Refused) != 1 || reply.Refused[0].Network != dispatchertest.UserNet || !strings.Contains(reply.Refused[0].Reason, "not manually attachable") {
		t.Errorf("refused: %+v", reply.Refused)
	}
	for _, a := range w.attachments("n3") {
		for _, n := range a.Spec.Networks {
			if n.Target == dispatchertest.UserNet {
				t.Error("the container is attached to a network that is not attachable")
			}
		}
	}
}

// Two managers get attach requests and reports of one node at the same time.
func TestAttachmentLimit(t *testing.T) {
	const limit = 4
	w, d := newAttachTestCluster(t)
	w.label("n1", label.MaxAttachments, fmt.Sprint(limit))
	managers := []*Dispatcher{d, w.start(Config{})}
	var calls sync.WaitGroup
	var mu sync.Mutex
	var refusals []string
	note := func(reason string) {
		mu.Lock()
		defer mu.Unlock()
		refusals = append(refusals, reason)
	}
	for i := range 12 {
		m := managers[i%2]
		calls.Go(func() {
			_, err := m.attach(t.Context(), "n1", protocol.AttachRequest{Networks: []protocol.AttachTo{{Target: "att"}}})
			switch {
			case errdefs.IsPermissionDenied(err):
				note(err.Error())
			case err != nil:
				t.Error(err)
			}
		})
		calls.Go(func() {
			report := protocol.AttachedReport{Partial: true}
			for j := range limit {
				report.Containers = append(report.Containers, onNetworks(fmt.Sprint("c", i, j), dispatchertest.MeshNet, "att"))
			}
			reply, err := m.reconcileAttached(t.Context(), "n1", report)
			if err != nil {
				t.Error(err)
			}
			for _, r := range reply.Refused {
				note(r.Reason)
			}
		})
	}
	calls.Wait()
	if got := len(w.attachments("n1")); got != limit {
		t.Errorf("the node has %d attachments, the limit is %d", got, limit)
	}
	if len(refusals) == 0 {
		t.Error("nothing was rejected")
	}
	for _, r := range refusals {
		if !strings.Contains(r, "no more than 4") || !strings.Contains(r, label.MaxAttachments) {
			t.Errorf("the reason does not mention the limit: %s", r)
		}
	}
	if _, err := d.attach(t.Context(), "n2", protocol.AttachRequest{Networks: []protocol.AttachTo{{Target: "att"}}}); err != nil {
		t.Errorf("another node: %v", err)
	}

	// A full report removes the attachments that it does not list.
	reply, err := d.reconcileAttached(t.Context(), "n1", protocol.AttachedReport{Containers: []protocol.Attached{onNetworks("new", dispatchertest.MeshNet)}})
	if err != nil || len(reply.Refused) > 0 || len(w.attachments("n1")) != 1 {
		t.Errorf("after a new report: %+v, %v, %d attachments", reply, err, len(w.attachments("n1")))
	}
}

// Containers may come and go between the read and the write of docker node update. The update must
// not fail for that.
func TestAttachmentsDoNotOutdateNode(t *testing.T) {
	w, d := newAttachTestCluster(t)
	var read uint64
	w.Store.View(func(v *store.View) { read = store.Version(v.Node("n1")) })
	if _, err := d.attach(t.Context(), "n1", protocol.AttachRequest{Networks: []protocol.AttachTo{{Target: "att"}}}); err != nil {
		t.Fatal(err)
	}
	w.Store.View(func(v *store.View) {
		if n := v.Node("n1"); store.Version(n) == read || !v.Current(n, read) {
			t.Errorf("the node has version %d, and an update based on version %d is rejected", store.Version(n), read)
		}
	})
}

func TestInvalidAttachRequests(t *testing.T) {
	w, d := newAttachTestCluster(t)
	var many []protocol.AttachTo
	for range protocol.MaxAttachedNetworks {
		many = append(many, protocol.AttachTo{Target: "att"})
	}
	addrs := []netip.Addr{netip.MustParseAddr("10.1.0.10"), netip.MustParseAddr("10.1.0.11")}
	for want, req := range map[string]protocol.AttachRequest{
		"no more than 64 networks":  {Networks: many},
		"invalid ID":                {TaskID: "web", Networks: []protocol.AttachTo{{Target: "att"}}},
		"no more than one IPv4":     {Networks: []protocol.AttachTo{{Target: "att", Addrs: addrs}}},
		"no more than 4096 bytes":   {Networks: []protocol.AttachTo{{Target: "att", Aliases: slices.Repeat([]string{"aliasalias"}, 1000)}}},
		`invalid alias "a<b"`:       {Networks: []protocol.AttachTo{{Target: "att", Aliases: []string{"a", "a<b"}}}},
		"name may have no more tha": {Name: strings.Repeat("n", 1000), Networks: []protocol.AttachTo{{Target: "att"}}},
	} {
		if _, err := d.attach(t.Context(), "n1", req); !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
	if left := w.attachments("n1"); len(left) != 0 {
		t.Errorf("%d attachments are left after rejected requests", len(left))
	}
}

// Empty aliases would not count for the size limit.
func TestEmptyAliasesAreNotStored(t *testing.T) {
	w, d := newAttachTestCluster(t)
	req := protocol.AttachRequest{Networks: []protocol.AttachTo{{Target: "att", Aliases: append(make([]string, 100_000), "db")}}}
	if _, err := d.attach(t.Context(), "n1", req); err != nil {
		t.Fatal(err)
	}
	if got := w.attachments("n1")[0].Spec.Networks[1].Aliases; !slices.Equal(got, []string{"db"}) {
		t.Errorf("%d aliases, want only db", len(got))
	}
}

func TestReportWithManyNetworks(t *testing.T) {
	w, d := newAttachTestCluster(t)
	const most = 2 * protocol.MaxAttachedNetworks
	earlier := attachments.New("n1", store.NewID())
	earlier.Spec.Networks = make([]swarm.NetworkAttachmentConfig, most)
	w.Add(earlier)
	for _, c := range []struct {
		attachment string
		networks   int
		refused    bool
	}{{store.NewID(), most, false}, {store.NewID(), most + 1, true}, {earlier.ID, most + 1, false}} {
		one := onNetworks("c", slices.Repeat([]string{"att"}, c.networks)...)
		one.TaskID = c.attachment
		_, err := d.reconcileAttached(t.Context(), "n1", protocol.AttachedReport{Containers: []protocol.Attached{one}, Partial: true})
		if errdefs.IsInvalidArgument(err) != c.refused || err != nil && !c.refused {
			t.Errorf("a container on %d networks: %v", c.networks, err)
		}
	}
}

func TestReportsAreLimited(t *testing.T) {
	w, d := newAttachTestCluster(t)
	c := onNetworks(strings.Repeat("n", 1000), dispatchertest.MeshNet, "att", "att")
	for i, addr := range []string{"10.255.0.50/32", "10.1.0.50/32", "10.1.0.50/32"} {
		c.Networks[i].Addrs = []netip.Prefix{netip.MustParsePrefix(addr)}
	}
	c.Networks[1].Aliases = slices.Repeat([]string{"aliasalias"}, 1000)
	for i := range protocol.MaxAttachedPorts + 1 {
		c.Ports = append(c.Ports, swarm.PortConfig{Protocol: "tcp", PublishedPort: uint32(i + 1), TargetPort: 80, PublishMode: swarm.PortConfigPublishModeHost})
	}
	again := c
	report := func() {
		t.Helper()
		if _, err := d.reconcileAttached(context.Background(), "n1", protocol.AttachedReport{Containers: []protocol.Attached{c, again}}); err != nil {
			t.Fatal(err)
		}
	}
	allocated := func() bool {
		report()
		a := w.attachments("n1")
		return len(a) == 1 && a[0].Status.State == swarm.TaskStateRunning
	}
	eventually.True(t, "the addresses of the attachment", allocated)
	a := w.attachments("n1")[0]
	if len(a.Spec.Networks) != 2 || len(a.Name) != protocol.MaxName || len(a.Spec.Networks[1].Aliases) > protocol.MaxAliases/10 || len(a.Status.PortStatus.Ports) != 0 {
		t.Errorf("stored: %d networks, a name of %d bytes, %d ports", len(a.Spec.Networks), len(a.Name), len(a.Status.PortStatus.Ports))
	}
	before := w.Index()
	if report(); w.Index() != before {
		t.Error("the same report changed the store")
	}
}

// Every node on a network is sent the names of all containers on it.
func TestAliasQuota(t *testing.T) {
	w, d := newAttachTestCluster(t)
	c := onNetworks("a<b", dispatchertest.MeshNet, "att")
	c.Networks[1].Aliases = []string{"db", "<<<<", "", "db.example"}
	report := protocol.AttachedReport{Partial: true, Containers: []protocol.Attached{c}}
	full := slices.Repeat([]string{strings.Repeat("x", 128)}, protocol.MaxAliases/128)
	most := protocol.MaxNodeAliases / (protocol.MaxAliases + len(full)*protocol.AliasSize)
	for i := range most + 5 {
		c := onNetworks(fmt.Sprint("c", i), dispatchertest.MeshNet, "att")
		c.Networks[1].Aliases = full
		report.Containers = append(report.Containers, c)
	}
	for again := true; again; { // one batch has only some of them
		reply, err := d.reconcileAttached(t.Context(), "n1", report)
		if err != nil {
			t.Fatal(err)
		}
		again = len(w.attachments("n1")) < len(report.Containers) && reply.Again
	}
	size, named := 0, 0
	for _, a := range w.attachments("n1") {
		if size += attachments.AliasSize(a); attachments.AliasSize(a) > 0 {
			named++
		}
		if a.ID == c.TaskID && (a.Name != "ab" || !slices.Equal(a.Spec.Networks[1].Aliases, []string{"db", "db.example"})) {
			t.Errorf("stored: %q, %q", a.Name, a.Spec.Networks[1].Aliases)
		}
	}
	if size > protocol.MaxNodeAliases || named != most+1 { // +1 for the first container
		t.Errorf("%d of %d containers have aliases of %d bytes", named, len(report.Containers), size)
	}
	_, err := d.attach(t.Context(), "n1", protocol.AttachRequest{Networks: []protocol.AttachTo{{Target: "att", Aliases: full}}})
	if !errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), "1048576 bytes") {
		t.Errorf("one more: %v", err)
	}
}

func TestReportWithManyContainers(t *testing.T) {
	w, d := newAttachTestCluster(t)
	report := func(containers int) error {
		_, err := d.reconcileAttached(t.Context(), "n1", protocol.AttachedReport{Containers: make([]protocol.Attached, containers)})
		return err
	}
	long := protocol.Attached{TaskID: store.NewID(), Networks: []protocol.AttachedTo{{ID: strings.Repeat("n", 1<<16)}}}
	reply, err := d.reconcileAttached(t.Context(), "n1", protocol.AttachedReport{Containers: []protocol.Attached{long}, Partial: true})
	if err != nil || len(reply.Refused) != 1 || len(reply.Refused[0].Network) > protocol.MaxID {
		t.Errorf("network with a long ID: %v, %d rejected", err, len(reply.Refused))
	}
	before := w.Index()
	if err := report(2*protocol.MaxAttachments + 1); !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), "no more than 4000") {
		t.Errorf("report above the limit: %v", err)
	}
	if w.Index() != before {
		t.Error("a rejected report changed the store")
	}
	w.label("n1", label.MaxAttachments, "2500")
	if err := report(2*protocol.MaxAttachments + 1); err != nil {
		t.Errorf("with a higher limit: %v", err)
	}
}

func TestOldAddressRequestsAreDropped(t *testing.T) {
	w, d := newAttachTestCluster(t)
	req := protocol.AttachRequest{Networks: []protocol.AttachTo{{Target: "att", Addrs: []netip.Addr{netip.MustParseAddr("10.1.0.10")}}}}
	one, err := d.attach(t.Context(), "n1", req)
	if err != nil {
		t.Fatal(err)
	}
	req.TaskID = one.TaskID
	for last := byte(11); last < 15; last++ { // disconnected, and connected with another address
		mesh := container(one, "c", true)
		mesh.Networks = mesh.Networks[:1]
		if _, err := d.reconcileAttached(t.Context(), "n1", protocol.AttachedReport{Containers: []protocol.Attached{mesh}}); err != nil {
			t.Fatal(err)
		}
		want := netip.AddrFrom4([4]byte{10, 1, 0, last})
		req.Networks[0].Addrs = []netip.Addr{want}
		got, err := d.attach(t.Context(), "n1", req)
		if err != nil || got.Networks[1].Addrs[0].Addr() != want {
			t.Errorf("requested %s: %+v, %v", want, got, err)
		}
	}
	if wanted := w.attachments("n1")[0].Wanted; len(wanted) != 1 {
		t.Errorf("requested addresses: %v", wanted)
	}
}
