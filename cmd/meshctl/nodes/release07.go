package nodes

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/internal/internet"
	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// previousRelease is the release from which a rolling upgrade works.
const previousRelease = "0.7"

// obeyUserChain makes a node of 0.7 obey DOCKER-USER from its next start, without a flag.
const obeyUserChain = `"touch /var/lib/meshd/docker-user"`

// removedFlags finds the flags that this release does not know.
func removedFlags(s survey) (found []string) {
	for _, n := range s.nodes {
		const where = " from MESHD_FLAGS in /etc/default/meshd"
		if slices.Contains(n.flags, "docker-user") {
			found = append(found, "node "+n.name+": remove --docker-user"+where+", and run "+obeyUserChain+", which has the same effect")
		}
		if slices.Contains(n.flags, "load-balancer") {
			found = append(found, "node "+n.name+": remove --load-balancer"+where+
				"; for socket or packet, write --balancer ebpf-socket or --balancer ebpf-packet")
		}
	}
	return found
}

// hasClusterProblem reports whether a check has found a problem of the whole cluster. The API of 0.7 shows the defaults of a cluster only
// in this way. The reason is not compared, because a more urgent problem of the same check hides it.
func (s survey) hasClusterProblem(check string) bool {
	return slices.ContainsFunc(s.problems, func(p report.OpenProblem) bool {
		return p.Subject.Kind == string(store.KindCluster) && p.Check == check
	})
}

// unpinnedVolumes finds the services whose tasks will wait for the node with their volumes. Those of Compose projects already do.
func unpinnedVolumes(s survey) []string {
	if s.labels[label.Volume] != "" || !s.hasClusterProblem("volumes") { // volumes_left_behind
		return nil
	}
	var names []string
	for _, service := range s.services {
		spec, value := service.Spec, service.Spec.Labels[label.Volume]
		decided := value == volumes.Pinned || value == volumes.Anywhere || label.InProject(spec.TaskTemplate.ContainerSpec)
		if !decided && len(volumes.Owned(spec.Mode, &spec.TaskTemplate)) > 0 {
			names = append(names, spec.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []string{"tasks of " + strings.Join(names, ", ") + " will wait for the node with their volumes, instead of starting elsewhere " +
		`with empty ones; give caches the label mesh.volume=anywhere, and then run "meshctl swarm update --volumes pinned"`}
}

// newlyPinned finds the services that will no longer fail over, because of data that 0.7 does not count.
func newlyPinned(s survey) (found []string) {
	for _, service := range s.services {
		spec, value := &service.Spec, cmp.Or(service.Spec.Labels[label.Volume], s.labels[label.Volume])
		c := spec.TaskTemplate.ContainerSpec
		if c == nil || spec.Mode.Replicated == nil || value == volumes.Anywhere || label.InProject(c) {
			continue
		}
		if why := s.pinOf(spec); why != "" {
			found = append(found, "service "+spec.Name+" will wait for its node instead of failing over, "+why+
				"; if that data is disposable, give it the label mesh.volume=anywhere")
		}
	}
	slices.Sort(found)
	return found
}

// pinOf says what will keep a service on its node, unless a named volume does so already.
func (s survey) pinOf(spec *swarm.ServiceSpec) string {
	mounts, single := spec.TaskTemplate.ContainerSpec.Mounts, elastic.Replicas(spec) <= 1
	if joint := volumes.Joint(spec); len(joint) > 0 {
		return "with all replicas, because they write to volume " + joint[0].Source + ", unless that is split already"
	}
	if len(volumes.Owned(spec.Mode, &spec.TaskTemplate)) > 0 {
		return ""
	}
	for _, m := range mounts {
		switch {
		case kept.MayBindData(m) && (single || volumes.PerSlot(m)):
			return "once it has written to " + m.Source
		case single && m.Type == mount.TypeVolume && m.Source != "" && !m.ReadOnly && !volumes.HasAny(&spec.TaskTemplate):
			return "if it locks files in volume " + m.Source
		}
	}
	targets := kept.Targets(s.declared[spec.Name], mounts)
	if single && len(targets) > 0 {
		return "once it has written to the volume at " + targets[0]
	}
	return ""
}

// declaredVolumes returns the VOLUMEs of the images of single replicas, by service. Only the node of a task may have its image.
func declaredVolumes(ctx context.Context, api client.APIClient, services []swarm.Service) (map[string]map[string]struct{}, error) {
	tasks, err := api.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("desired-state", "running")})
	if err != nil {
		return nil, err
	}
	declared := map[string]map[string]struct{}{}
	for _, t := range tasks.Items {
		i := slices.IndexFunc(services, func(s swarm.Service) bool { return s.ID == t.ServiceID })
		if i < 0 || t.Slot == 0 || elastic.Replicas(&services[i].Spec) > 1 || t.Status.ContainerStatus == nil {
			continue
		}
		name, path := services[i].Spec.Name, endpoint.NodesPath+t.NodeID+"/containers/"+t.Status.ContainerStatus.ContainerID+"/json"
		c, err := endpoint.Decode[container.InspectResponse](meshapi.New(api).Open(ctx, http.MethodGet, path, nil, nil))
		if err != nil && !errdefs.IsNotFound(err) {
			return nil, fmt.Errorf("check the volumes of service %s: %w", name, err)
		}
		if c.Config != nil {
			declared[name] = c.Config.Volumes
		}
	}
	return declared, nil
}

// jobsWithoutRetry finds the jobs that will no longer be repeated after the loss of a node.
func jobsWithoutRetry(s survey) (found []string) {
	for _, service := range s.services {
		if tasklife.JobWithoutRetry(service.Spec.Mode, &service.Spec.TaskTemplate) {
			found = append(found, "job "+service.Spec.Name+" will fail instead of running again if its node is lost; "+
				"if a second run does no harm, give it the restart condition on-failure")
		}
	}
	slices.Sort(found)
	return found
}

// unlimitedLogs finds a cluster that has not chosen a log limit.
func unlimitedLogs(s survey) []string {
	if s.labels[label.LogLimit] != "" || !s.hasClusterProblem("logs") { // logs_unlimited
		return nil
	}
	return []string{"new tasks will keep only the last " + label.DefaultLogLimit +
		" of their logs, unless their service or engine sets a limit; " +
		`choose a size with "meshctl swarm update --log-limit ` + label.DefaultLogLimit + `", or keep everything with "--log-limit off"`}
}

// ignoredUserChains finds the nodes on which rules in DOCKER-USER will begin to decide about published ports.
func ignoredUserChains(s survey) (found []string) {
	for _, n := range s.nodes {
		ignores := false
		for _, chain := range n.dataPlane.UserChains {
			ignores = ignores || !chain.Called
		}
		switch {
		case slices.Contains(n.flags, "keep-firewall"), slices.Contains(n.flags, "bypass-firewall"): // it goes on ignoring them
		case n.dataPlane.Error != "":
			found = append(found, "node "+n.name+" may have rules in DOCKER-USER that it ignores and will obey; try again when it reports them: "+
				n.dataPlane.Error)
		case ignores:
			found = append(found, "node "+n.name+" ignores its rules in DOCKER-USER and will obey them, which can close published ports; "+
				`check them with "iptables -S DOCKER-USER" and ip6tables, and then apply them with `+obeyUserChain+" and a restart of meshd")
		}
	}
	return found
}

// routesThat returns the host names of the routes that match and have no step with a name, each with its service.
func (s survey) routesThat(match func(routing.Route) bool, without string) (found []string) {
	for _, r := range s.http.Routes {
		named := r.Host != route.AnyHost && !internet.IsAddr(r.Host)
		if named && match(r) && !slices.ContainsFunc(r.Steps, func(s routing.Step) bool { return s.Name == without || s.Name == "block" }) {
			found = append(found, r.Host+" of service "+r.ServiceName)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(found)))
}

// privateNames finds the routes that will refuse clients on the internet.
func privateNames(s survey) (found []string) {
	for _, name := range s.routesThat(func(r routing.Route) bool { return internet.IsPrivateName(r.Host) }, "allow") {
		found = append(found, name+" will admit only private addresses; list its clients in the label "+label.HTTPAllow)
	}
	return found
}

// plainHTTP finds the public names that are served over plain HTTP only because their certificate is missing.
func plainHTTP(s survey) (found []string) {
	lacks := func(r routing.Route) bool {
		return r.Certificate == routing.CertificateOrdered && !internet.IsPrivateName(r.Host)
	}
	for _, name := range s.routesThat(lacks, "http") {
		found = append(found, name+" has no certificate, and will serve plain HTTP only to a trusted proxy; "+
			"get one, or give the route the label "+label.HTTPTLS+"=optional")
	}
	return found
}

// notice returns one line with the names of the services that match in place of %s, or nothing if none does.
func (s survey) notice(format string, match func(swarm.ServiceSpec, *swarm.ContainerSpec) bool) []string {
	const named = 20
	var names []string
	for _, service := range s.services {
		if match(service.Spec, cmp.Or(service.Spec.TaskTemplate.ContainerSpec, &swarm.ContainerSpec{})) {
			names = append(names, service.Spec.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []string{fmt.Sprintf(format, phrase.Some(names, named))}
}

func publishedPorts(s survey) []string {
	return s.notice("the published ports of %s stay open, but new ones obey the nodes' firewalls; "+
		`afterwards, run "meshctl swarm update --old-ports keep" or "close"`,
		func(s swarm.ServiceSpec, _ *swarm.ContainerSpec) bool {
			return s.EndpointSpec != nil && len(s.EndpointSpec.Ports) > 0
		})
}

func readOnlySockets(s survey) []string {
	return s.notice("new tasks of %s can only read from Docker's socket; if they must change something, remove :ro from the mount",
		func(_ swarm.ServiceSpec, c *swarm.ContainerSpec) bool { return placement.ReadsSocket(c) })
}

func hiddenVariables(s survey) []string {
	return s.notice("viewers and plans will not show the values of the variables of %s; give the role operator to users who need them",
		func(_ swarm.ServiceSpec, c *swarm.ContainerSpec) bool { return len(c.Env) > 0 })
}

func metadataServices(s survey) []string {
	return s.notice("%s can still reach the cloud's metadata service; afterwards, give those that need it the label "+label.AllowTo+
		`=any,169.254.169.254, and run "meshctl swarm update --metadata restricted"`,
		func(s swarm.ServiceSpec, _ *swarm.ContainerSpec) bool { return s.Labels[label.AllowTo] == "" })
}

func registryLogins(s survey) []string {
	return s.notice(`"compose up" will store a registry login for %s only if that is needed; to store it anyway, add --with-registry-auth`,
		func(_ swarm.ServiceSpec, c *swarm.ContainerSpec) bool { return label.InProject(c) })
}

// encryptedTraffic announces the encryption between nodes, and proposes to trust the VPNs that they already use.
func encryptedTraffic(s survey) []string {
	if s.size < 2 || s.labels[label.Encrypt] == store.EncryptAll {
		return nil
	}
	const says = "nodes will encrypt all traffic between them once it passes their UDP ports 51820 and 51821"
	if s.trusted != "" {
		return []string{says + "; trusted subnets: " + s.trusted}
	}
	var vpns []string
	for _, n := range s.nodes {
		if n.vpn.IsValid() && !slices.Contains(vpns, n.vpn.String()) {
			vpns = append(vpns, n.vpn.String())
		}
	}
	if len(vpns) > 0 {
		return []string{says + "; they already use a VPN, so avoid encrypting twice with --trusted-subnets " + strings.Join(vpns, ",")}
	}
	return []string{says + "; to keep a private network unencrypted, which is faster, add --trusted-subnets SUBNET"}
}

// vpnSubnet returns the subnet of an address of a machine, if that is on a device without a link layer (ARPHRD_NONE).
func vpnSubnet(ctx context.Context, l login, address string) netip.Prefix {
	addr, err := netip.ParseAddr(address)
	if err != nil {
		return netip.Prefix{}
	}
	script := `set -- $(PATH=$PATH:/usr/sbin:/sbin ip -o address show to ` + addr.WithZone("").String() + ` 2>/dev/null </dev/null) - - - -
[ "$(cat "/sys/class/net/$2/type" 2>/dev/null)" != 65534 ] || fact vpn "$4"
`
	facts, _ := l.run(ctx, script, nil, io.Discard, io.Discard) // without them there is no proposal
	subnet, _ := netip.ParsePrefix(facts["vpn"])
	if tailnet := netip.MustParsePrefix("100.64.0.0/10"); subnet.IsSingleIP() && tailnet.Contains(addr) {
		return tailnet
	} else if subnet.IsSingleIP() {
		return netip.Prefix{}
	}
	return subnet.Masked()
}
