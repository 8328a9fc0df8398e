package observe

import (
	"cmp"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/observe/metric"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/stats/histogram"
	"github.com/meshd/meshd/orchestrator/store"
)

// collector reads all parts at each scrape. It implements prometheus.Collector.
type collector struct {
	o        *Observer
	version  string
	descs    descs
	managers managerDescs
	usage    usageDescs
	policy   policyDescs
	tables   tableDescs
	links    linkDescs
	// warn limits log messages about scrapes, which anybody may cause.
	warn rate.Sometimes
	// turn allows only one scrape at a time to read the kernel's tables.
	turn sync.Mutex
}

// descs describes the metrics. newCollector lists their labels.
type descs struct {
	info, readable                                    *metric.Desc
	connections, packets, refused, backends, flows    *metric.Desc
	backendConnections, backendBytes, backendFailures *metric.Desc
	ejected, ejections                                *metric.Desc
	handshake, sealed                                 *metric.Desc
	drops, overLimit, repairs, peers                  *metric.Desc
	entries, capacity                                 *metric.Desc
	endpoints, revision, receivedRevision, lagTime    *metric.Desc
	answers, answerTime                               *metric.Desc
	tasks, certificate                                *metric.Desc
}

func newCollector(o *Observer, version string) *collector {
	service := []string{"service", "network", "vip", "port", "protocol"}
	return &collector{o: o, version: version, warn: rate.Sometimes{Interval: time.Minute}, managers: newManagerDescs(), usage: newUsageDescs(), policy: newPolicyDescs(), descs: descs{
		info:     metric.Gauge("build_info", "Always 1; the label is meshd's version.", "version"),
		readable: metric.Gauge("part_readable", "1 if the part could be read for this scrape.", "part"),
		connections: metric.Counter("service_connections_total",
			"Connections that this node forwarded to a backend of the service.", service...),
		packets: metric.Counter("service_packets_total", "Packets from clients to the service.", service...),
		refused: metric.Counter("service_refused_total",
			"Packets to the service that this node could not forward to any backend.", append(service, "reason")...),
		backends: metric.Gauge("service_backends",
			"Backends of the service in the desired state of this node.", append(service, "state")...),
		flows: metric.Gauge("backend_flows", "Tracked connections to the backend.", append(service, "backend", "state")...),
		backendConnections: metric.Counter("backend_connections_total",
			"Connections that this node forwarded to the backend.", append(service, "backend")...),
		backendBytes: metric.Counter("backend_bytes_total",
			"Bytes of IP packets to and from the backend on connections that this node forwarded.", append(service, "backend", "direction")...),
		backendFailures: metric.Counter("backend_failures_total",
			"Connections that this node forwarded and the backend refused, did not respond in time, or reset.",
			append(service, "backend", "kind")...),
		ejected: metric.Gauge("backend_ejected_until_timestamp_seconds",
			"When the backend will get new connections again after it failed.", append(service, "backend")...),
		ejections: metric.Counter("service_ejections_total",
			"Ejections of the service's backends after failures.", append(service, "failure")...),
		drops: metric.Counter("dropped_packets_total", "Packets that were dropped or refused.", "part", "reason"),
		overLimit: metric.Counter("over_limit_total",
			"Packets, connections and queries that a limit of the data path or the resolver has affected.", "limit"),
		repairs: metric.Counter("repairs_total",
			"Kernel objects that were restored after another program changed them.", "part", "kind"),
		entries:  metric.Gauge("map_entries", "Entries in one of the data path's kernel maps.", "part", "map"),
		capacity: metric.Gauge("map_capacity", "Maximum number of entries in the map.", "part", "map"),
		peers:    metric.Gauge("peers", "Nodes that packets are sent to, by transport.", "transport"),
		handshake: metric.Gauge("wireguard_handshake_age_seconds",
			"Time since the last WireGuard handshake with the node: at most two minutes if it is reachable, infinite if there was none.", "node"),
		sealed: metric.Counter("wireguard_bytes_total",
			"Bytes of encrypted packets to and from the node since its newest key.", "node", "direction"),
		endpoints: metric.Gauge("network_endpoints", "Tasks on the network, on all nodes.", "network", "state"),
		revision:  metric.Gauge("network_revision", "Revision of the network that this node's kernel holds.", "network"),
		receivedRevision: metric.Gauge("network_revision_told",
			"Newest revision of the network that a manager sent to this node.", "network"),
		lagTime: metric.Gauge("network_lag_seconds",
			"How long the kernel has held an older revision than the newest; 0 if it holds the newest.", "network"),
		answers:     metric.Counter("dns_answers_total", "Answers of the resolver.", "source", "rcode"),
		answerTime:  metric.Histogram("dns_answer_seconds", "Time from a query's arrival to its answer.", "source"),
		tasks:       metric.Gauge("tasks", "Tasks of this node.", "state"),
		certificate: metric.Gauge("certificate_expiry_timestamp_seconds", "When this node's certificate expires."),
	}, tables: newTableDescs(), links: newLinkDescs()}
}

// Describe sends nothing, since the set of metrics depends on the node's role.
func (c *collector) Describe(chan<- *prometheus.Desc) {}

// Collect reads all parts. If one of them fails, it still returns the others.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	c.turn.Lock()
	defer c.turn.Unlock()
	s := metric.Sink{Out: out}
	s.Value(c.descs.info, 1, c.version)
	v := c.o.Dataplane.Snapshot()
	c.readable(s, "overlay", c.overlay(s, v))
	c.readable(s, "balancer", c.balancer(s, v))
	c.readable(s, "maps", c.maps(s))
	c.readable(s, "connections", c.tables.collect(s, c.o))
	c.networks(s, v)
	c.links.collect(s, c.o.Links(), v)
	c.resolver(s)
	c.limits(s)
	c.member(s, v)
	c.policy.collect(s, c.o)
	c.usage.tasks(s, c.o.Tasks.Usage())
}

func (c *collector) readable(s metric.Sink, part string, err error) {
	if err != nil {
		c.warn.Do(func() { c.o.log.Warn("metrics are incomplete", "part", part, "error", err) })
	}
	s.Value(c.descs.readable, metric.Bool(err == nil), part)
}

func (c *collector) overlay(s metric.Sink, v View) error {
	for kind, n := range c.o.Overlay.Repairs() {
		s.Count(c.descs.repairs, n, "overlay", kind)
	}
	for transport, n := range c.o.Overlay.Transports() {
		s.Value(c.descs.peers, float64(n), string(transport))
	}
	names := nodeLabels(v.Nodes)
	for _, p := range c.o.Overlay.EncryptedPeers() {
		age, name := math.Inf(1), cmp.Or(names[p.ID], p.ID)
		if !p.Handshake.IsZero() {
			age = c.o.now().Sub(p.Handshake).Seconds()
		}
		s.Value(c.descs.handshake, age, name)
		s.Count(c.descs.sealed, p.Sent, name, "to")
		s.Count(c.descs.sealed, p.Received, name, "from")
	}
	drops, err := c.o.Overlay.Drops()
	for reason, n := range drops {
		s.Count(c.descs.drops, n, "overlay", reason)
	}
	return err
}

func (c *collector) maps(s metric.Sink) error {
	fills, err := c.o.Kernel.MapFills()
	for _, f := range fills {
		s.Value(c.descs.entries, float64(f.Entries), f.Part, f.Map)
		s.Value(c.descs.capacity, float64(f.Capacity), f.Part, f.Map)
	}
	return err
}

func (c *collector) balancer(s metric.Sink, v View) error {
	for kind, n := range c.o.Reconciler.Repairs() {
		s.Count(c.descs.repairs, n, "balancer", kind)
	}
	stats, err := c.o.Balancer.Stats()
	if err != nil {
		return err
	}
	for reason, n := range stats.Drops {
		s.Count(c.descs.drops, n, "balancer", reason)
	}
	forwarded := v.Desired.IPVS.IsPortForward // only the HTTP proxy uses these ports, and has its own metrics
	for _, svc := range stats.Services {
		if forwarded(svc.Key) {
			continue
		}
		labels := serviceLabels(v, svc.Key, svc.Name)
		s.Count(c.descs.connections, svc.Connections, labels...)
		s.Count(c.descs.packets, svc.Packets, labels...)
		for reason, n := range svc.Refused {
			s.Count(c.descs.refused, n, append(labels, reason)...)
		}
		for _, b := range svc.Backends {
			c.backend(s, append(labels, b.Addr.String()), b.Counts)
		}
	}
	for _, e := range c.o.Reconciler.Ejected() {
		s.Value(c.descs.ejected, float64(e.Until.Unix()), append(serviceLabels(v, e.Key, e.Service), e.Addr.String())...)
	}
	for e, n := range c.o.Reconciler.Ejections() {
		s.Count(c.descs.ejections, n, append(serviceLabels(v, e.Key, e.Service), string(e.Failure))...)
	}
	for _, svc := range v.Desired.IPVS.Services {
		if forwarded(svc.Key) {
			continue
		}
		serving, draining := countBackends(svc)
		labels := serviceLabels(v, svc.Key, svc.Name)
		s.Value(c.descs.backends, float64(serving), append(labels, "serving")...)
		s.Value(c.descs.backends, float64(draining), append(labels, "draining")...)
	}
	return c.flows(s, v)
}

// backend sends the metrics of one backend. The last label is its address. backend may append to labels.
func (c *collector) backend(s metric.Sink, labels []string, n ebpf.Counts) {
	s.Count(c.descs.backendConnections, n.Connections, labels...)
	s.Count(c.descs.backendBytes, n.Bytes, append(labels, "to")...)
	s.Count(c.descs.backendBytes, n.AnswerBytes, append(labels, "from")...)
	for kind, failures := range map[string]uint64{"refused": n.Refusals, "timeout": n.Timeouts, "reset": n.Resets} {
		s.Count(c.descs.backendFailures, failures, append(labels, kind)...)
	}
}

func countBackends(s ipvs.Service) (serving, draining int) {
	for _, b := range s.Backends {
		if b.Draining {
			draining++
		} else {
			serving++
		}
	}
	return serving, draining
}

// serviceLabels returns the values of the labels that all service metrics share. The caller may append to the result.
func serviceLabels(v View, k ipvs.Key, name string) []string {
	network, vip, port := strconv.Itoa(int(k.VNI)), "", ""
	if n, ok := v.network(k.VNI); ok {
		network = n.Name
	}
	if k.VIP.IsValid() { // "::" if a port is published on all IPv6 addresses
		vip = k.VIP.String()
	}
	if k.Port != 0 {
		port = strconv.Itoa(int(k.Port))
	}
	const labels, more = 5, 2
	return append(make([]string, 0, labels+more), name, network, vip, port, protocolName(k.Protocol))
}

func protocolName(p ipvs.Protocol) string {
	switch p {
	case ipvs.TCP:
		return "tcp"
	case ipvs.UDP:
		return "udp"
	case ipvs.AnyProtocol:
		return ""
	}
	return strconv.Itoa(int(p))
}

func (c *collector) networks(s metric.Sink, v View) {
	for _, n := range v.Networks {
		states := map[protocol.EndpointState]int{protocol.EndpointStarting: 0, protocol.EndpointServing: 0, protocol.EndpointDraining: 0}
		for _, e := range n.Endpoints {
			states[e.State]++
		}
		for state, count := range states {
			s.Value(c.descs.endpoints, float64(count), n.Name, string(state))
		}
		s.Value(c.descs.revision, float64(v.Held[n.ID]), n.Name)
		s.Value(c.descs.receivedRevision, float64(n.Revision), n.Name)
		lag := 0.0
		if since, behind := v.Behind[n.ID]; behind {
			lag = c.o.now().Sub(since).Seconds()
		}
		s.Value(c.descs.lagTime, lag, n.Name)
	}
}

func (c *collector) resolver(s metric.Sink) {
	stats := c.o.Resolver.Stats()
	for _, a := range stats.Answers {
		s.Count(c.descs.answers, a.Count, a.Source, a.Rcode)
	}
	s.Count(c.descs.drops, stats.Shed, "resolver", "share")
	for _, l := range stats.Latency {
		s.Histogram(c.descs.answerTime, histogram.Snapshot{Count: l.Count, Sum: l.Sum, Buckets: l.Buckets}, l.Source)
	}
}

func (c *collector) limits(s metric.Sink) {
	for limit, n := range overlimit.Totals(c.o.Kernel.Limits(), false) {
		s.Count(c.descs.overLimit, n, limit)
	}
}

func (c *collector) member(s metric.Sink, v View) {
	m := c.o.Member()
	for state, n := range m.Tasks {
		s.Value(c.descs.tasks, float64(n), string(state))
	}
	if !m.CertificateExpires.IsZero() {
		s.Value(c.descs.certificate, float64(m.CertificateExpires.Unix()))
	}
	if m.Raft == nil {
		return
	}
	c.managers.raft(s, v, m, c.o.now())
	if m.Cluster != nil {
		c.managers.cluster(s, v, m.Cluster, c.o.now())
		c.managers.problemList(s, m.Problems)
	}
	if m.Store != nil {
		m.Store.View(func(v *store.View) { c.o.features(s, v) })
	}
}

// nodeLabels returns the value of the label "node" by node ID. It is the hostname, or the ID if the hostname is not unique
// or is another node's ID, since two metrics with equal labels are an error.
func nodeLabels(nodes []protocol.Node) map[string]string {
	count := map[string]int{}
	for _, n := range nodes {
		count[n.Hostname]++
		count[n.ID]++
	}
	out := make(map[string]string, len(nodes))
	for _, n := range nodes {
		if count[n.Hostname] == 1 {
			out[n.ID] = n.Hostname
		}
	}
	return out
}
