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
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/stats/histogram"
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
	info, readable                                    *metric
	connections, packets, refused, backends, flows    *metric
	backendConnections, backendBytes, backendFailures *metric
	ejected, ejections                                *metric
	handshake, sealed                                 *metric
	drops, overLimit, repairs, peers                  *metric
	entries, capacity                                 *metric
	endpoints, revision, receivedRevision, lagTime    *metric
	answers, answerTime                               *metric
	tasks, certificate                                *metric
}

func newCollector(o *Observer, version string) *collector {
	service := []string{"service", "network", "vip", "port", "protocol"}
	return &collector{o: o, version: version, warn: rate.Sometimes{Interval: time.Minute}, managers: newManagerDescs(), usage: newUsageDescs(), policy: newPolicyDescs(), descs: descs{
		info:     newGauge("build_info", "Always 1; the label is meshd's version.", "version"),
		readable: newGauge("part_readable", "1 if the part could be read for this scrape.", "part"),
		connections: newCounter("service_connections_total",
			"Connections that this node forwarded to a backend of the service.", service...),
		packets: newCounter("service_packets_total", "Packets from clients to the service.", service...),
		refused: newCounter("service_refused_total",
			"Packets to the service that this node could not forward to any backend.", append(service, "reason")...),
		backends: newGauge("service_backends",
			"Backends of the service in the desired state of this node.", append(service, "state")...),
		flows: newGauge("backend_flows", "Tracked connections to the backend.", append(service, "backend", "state")...),
		backendConnections: newCounter("backend_connections_total",
			"Connections that this node forwarded to the backend.", append(service, "backend")...),
		backendBytes: newCounter("backend_bytes_total",
			"Bytes of IP packets to and from the backend on connections that this node forwarded.", append(service, "backend", "direction")...),
		backendFailures: newCounter("backend_failures_total",
			"Connections that this node forwarded and the backend refused, did not respond in time, or reset.",
			append(service, "backend", "kind")...),
		ejected: newGauge("backend_ejected_until_timestamp_seconds",
			"When the backend will get new connections again after it failed.", append(service, "backend")...),
		ejections: newCounter("service_ejections_total",
			"Ejections of the service's backends after failures.", append(service, "failure")...),
		drops: newCounter("dropped_packets_total", "Packets that were dropped or refused.", "part", "reason"),
		overLimit: newCounter("over_limit_total",
			"Packets, connections and queries that a limit of the data path or the resolver has affected.", "limit"),
		repairs: newCounter("repairs_total",
			"Kernel objects that were restored after another program changed them.", "part", "kind"),
		entries:  newGauge("map_entries", "Entries in one of the data path's kernel maps.", "part", "map"),
		capacity: newGauge("map_capacity", "Maximum number of entries in the map.", "part", "map"),
		peers:    newGauge("peers", "Nodes that packets are sent to, by transport.", "transport"),
		handshake: newGauge("wireguard_handshake_age_seconds",
			"Time since the last WireGuard handshake with the node: at most two minutes if it is reachable, infinite if there was none.", "node"),
		sealed: newCounter("wireguard_bytes_total",
			"Bytes of encrypted packets to and from the node since its newest key.", "node", "direction"),
		endpoints: newGauge("network_endpoints", "Tasks on the network, on all nodes.", "network", "state"),
		revision:  newGauge("network_revision", "Revision of the network that this node's kernel holds.", "network"),
		receivedRevision: newGauge("network_revision_told",
			"Newest revision of the network that a manager sent to this node.", "network"),
		lagTime: newGauge("network_lag_seconds",
			"How long the kernel has held an older revision than the newest; 0 if it holds the newest.", "network"),
		answers:     newCounter("dns_answers_total", "Answers of the resolver.", "source", "rcode"),
		answerTime:  newHistogram("dns_answer_seconds", "Time from a query's arrival to its answer.", "source"),
		tasks:       newGauge("tasks", "Tasks of this node.", "state"),
		certificate: newGauge("certificate_expiry_timestamp_seconds", "When this node's certificate expires."),
	}, tables: newTableDescs(), links: newLinkDescs()}
}

// Describe sends nothing, since the set of metrics depends on the node's role.
func (c *collector) Describe(chan<- *prometheus.Desc) {}

// Collect reads all parts. If one of them fails, it still returns the others.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	c.turn.Lock()
	defer c.turn.Unlock()
	s := sink{out}
	s.value(c.descs.info, 1, c.version)
	v := c.o.View()
	c.readable(s, "overlay", c.overlay(s, v))
	c.readable(s, "balancer", c.balancer(s, v))
	c.readable(s, "maps", c.maps(s))
	c.readable(s, "connections", c.tables.collect(s, c.o))
	c.networks(s, v)
	c.links.collect(s, c.o.Links(), v)
	c.resolver(s)
	c.limits(s)
	c.member(s, v)
	if c.o.Record != nil {
		c.policy.collect(s, c.o)
	}
	if c.o.Usage != nil {
		c.usage.tasks(s, c.o.Usage())
	}
}

func (c *collector) readable(s sink, part string, err error) {
	if err != nil {
		c.warn.Do(func() { c.o.log.Warn("metrics are incomplete", "part", part, "error", err) })
	}
	s.value(c.descs.readable, boolValue(err == nil), part)
}

func (c *collector) overlay(s sink, v View) error {
	for kind, n := range c.o.Overlay.Repairs() {
		s.count(c.descs.repairs, n, "overlay", kind)
	}
	for transport, n := range c.o.Overlay.Transports() {
		s.value(c.descs.peers, float64(n), string(transport))
	}
	names := nodeLabels(v.Nodes)
	for _, p := range c.o.Overlay.EncryptedPeers() {
		age, name := math.Inf(1), cmp.Or(names[p.ID], p.ID)
		if !p.Handshake.IsZero() {
			age = c.o.now().Sub(p.Handshake).Seconds()
		}
		s.value(c.descs.handshake, age, name)
		s.count(c.descs.sealed, p.Sent, name, "to")
		s.count(c.descs.sealed, p.Received, name, "from")
	}
	drops, err := c.o.Overlay.Drops()
	for reason, n := range drops {
		s.count(c.descs.drops, n, "overlay", reason)
	}
	return err
}

func (c *collector) maps(s sink) error {
	if c.o.Maps == nil {
		return nil
	}
	fills, err := c.o.Maps()
	for _, f := range fills {
		s.value(c.descs.entries, float64(f.Entries), f.Part, f.Map)
		s.value(c.descs.capacity, float64(f.Capacity), f.Part, f.Map)
	}
	return err
}

func (c *collector) balancer(s sink, v View) error {
	for kind, n := range c.o.Keeper.Repairs() {
		s.count(c.descs.repairs, n, "balancer", kind)
	}
	stats, err := c.o.Balancer.Stats()
	if err != nil {
		return err
	}
	for reason, n := range stats.Drops {
		s.count(c.descs.drops, n, "balancer", reason)
	}
	forwarded := v.Desired.IPVS.IsPortForward // only the HTTP proxy uses these ports, and has its own metrics
	for _, svc := range stats.Services {
		if forwarded(svc.Key) {
			continue
		}
		labels := serviceLabels(v, svc.Key, svc.Name)
		s.count(c.descs.connections, svc.Connections, labels...)
		s.count(c.descs.packets, svc.Packets, labels...)
		for reason, n := range svc.Refused {
			s.count(c.descs.refused, n, append(labels, reason)...)
		}
		for _, b := range svc.Backends {
			c.backend(s, append(labels, b.Addr.String()), b.Counts)
		}
	}
	for _, e := range c.o.Keeper.Ejected() {
		s.value(c.descs.ejected, float64(e.Until.Unix()), append(serviceLabels(v, e.Key, e.Service), e.Addr.String())...)
	}
	for e, n := range c.o.Keeper.Ejections() {
		s.count(c.descs.ejections, n, append(serviceLabels(v, e.Key, e.Service), string(e.Failure))...)
	}
	for _, svc := range v.Desired.IPVS.Services {
		if forwarded(svc.Key) {
			continue
		}
		serving, draining := countBackends(svc)
		labels := serviceLabels(v, svc.Key, svc.Name)
		s.value(c.descs.backends, float64(serving), append(labels, "serving")...)
		s.value(c.descs.backends, float64(draining), append(labels, "draining")...)
	}
	return c.flows(s, v)
}

// backend sends the metrics of one backend. The last label is its address. backend may append to labels.
func (c *collector) backend(s sink, labels []string, n ebpf.Counts) {
	s.count(c.descs.backendConnections, n.Connections, labels...)
	s.count(c.descs.backendBytes, n.Bytes, append(labels, "to")...)
	s.count(c.descs.backendBytes, n.AnswerBytes, append(labels, "from")...)
	for kind, failures := range map[string]uint64{"refused": n.Refusals, "timeout": n.Timeouts, "reset": n.Resets} {
		s.count(c.descs.backendFailures, failures, append(labels, kind)...)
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

func (c *collector) networks(s sink, v View) {
	for _, n := range v.Networks {
		states := map[protocol.EndpointState]int{protocol.EndpointStarting: 0, protocol.EndpointServing: 0, protocol.EndpointDraining: 0}
		for _, e := range n.Endpoints {
			states[e.State]++
		}
		for state, count := range states {
			s.value(c.descs.endpoints, float64(count), n.Name, string(state))
		}
		s.value(c.descs.revision, float64(v.Held[n.ID]), n.Name)
		s.value(c.descs.receivedRevision, float64(n.Revision), n.Name)
		lag := 0.0
		if since, behind := v.Behind[n.ID]; behind {
			lag = c.o.now().Sub(since).Seconds()
		}
		s.value(c.descs.lagTime, lag, n.Name)
	}
}

func (c *collector) resolver(s sink) {
	stats := c.o.Resolver.Stats()
	for _, a := range stats.Answers {
		s.count(c.descs.answers, a.Count, a.Source, a.Rcode)
	}
	s.count(c.descs.drops, stats.Shed, "resolver", "share")
	for _, l := range stats.Latency {
		s.histogram(c.descs.answerTime, histogram.Snapshot{Count: l.Count, Sum: l.Sum, Buckets: l.Buckets}, l.Source)
	}
}

func (c *collector) limits(s sink) {
	if c.o.Limits == nil {
		return
	}
	for limit, n := range overlimit.Totals(c.o.Limits(), false) {
		s.count(c.descs.overLimit, n, limit)
	}
}

func (c *collector) member(s sink, v View) {
	m := c.o.Member()
	for state, n := range m.Tasks {
		s.value(c.descs.tasks, float64(n), string(state))
	}
	if !m.CertificateExpires.IsZero() {
		s.value(c.descs.certificate, float64(m.CertificateExpires.Unix()))
	}
	if m.Raft == nil {
		return
	}
	c.managers.raft(s, v, m, c.o.now())
	if m.Cluster != nil {
		c.managers.cluster(s, v, m.Cluster, c.o.now())
		c.managers.problemList(s, m.Problems)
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
