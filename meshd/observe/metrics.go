package observe

import (
	"cmp"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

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
	// warn limits log messages about scrapes, which anybody may cause.
	warn rate.Sometimes
	// turn allows only one scrape at a time to read the kernel's tables.
	turn sync.Mutex
}

// descs describes the metrics. newCollector lists their labels.
type descs struct {
	info, readable                                    *prometheus.Desc
	connections, packets, refused, backends, flows    *prometheus.Desc
	backendConnections, backendBytes, backendFailures *prometheus.Desc
	ejected, ejections                                *prometheus.Desc
	handshake, sealed                                 *prometheus.Desc
	drops, repairs, peers                             *prometheus.Desc
	entries, capacity                                 *prometheus.Desc
	endpoints, revision, receivedRevision, lagTime    *prometheus.Desc
	answers, answerTime                               *prometheus.Desc
	tasks, certificate                                *prometheus.Desc
}

func newCollector(o *Observer, version string) *collector {
	d := newDesc
	service := []string{"service", "network", "vip", "port", "protocol"}
	return &collector{o: o, version: version, warn: rate.Sometimes{Interval: time.Minute}, managers: newManagerDescs(), usage: newUsageDescs(), policy: newPolicyDescs(), descs: descs{
		info:               d("build_info", "Always 1; the label is meshd's version.", "version"),
		readable:           d("part_readable", "1 if the part could be read for this scrape.", "part"),
		connections:        d("service_connections_total", "Connections that this node forwarded to a backend of the service.", service...),
		packets:            d("service_packets_total", "Packets from clients to the service.", service...),
		refused:            d("service_refused_total", "Packets to the service that this node could not forward to any backend.", append(service, "reason")...),
		backends:           d("service_backends", "Backends of the service in the desired state of this node.", append(service, "state")...),
		flows:              d("backend_flows", "Tracked connections to the backend.", append(service, "backend", "state")...),
		backendConnections: d("backend_connections_total", "Connections that this node forwarded to the backend.", append(service, "backend")...),
		backendBytes:       d("backend_bytes_total", "Bytes of IP packets to and from the backend on connections that this node forwarded.", append(service, "backend", "direction")...),
		backendFailures:    d("backend_failures_total", "Connections that this node forwarded and the backend refused, did not respond in time, or reset.", append(service, "backend", "kind")...),
		ejected:            d("backend_ejected_until_timestamp_seconds", "When the backend will get new connections again after it failed.", append(service, "backend")...),
		ejections:          d("service_ejections_total", "Ejections of the service's backends after failures.", append(service, "failure")...),
		drops:              d("dropped_packets_total", "Packets that were dropped or refused.", "part", "reason"),
		repairs:            d("repairs_total", "Kernel objects that were restored after another program changed them.", "part", "kind"),
		entries:            d("map_entries", "Entries in one of the data path's kernel maps.", "part", "map"),
		capacity:           d("map_capacity", "Maximum number of entries in the map.", "part", "map"),
		peers:              d("peers", "Nodes that packets are sent to, by transport.", "transport"),
		handshake:          d("wireguard_handshake_age_seconds", "Time since the last WireGuard handshake with the node: at most two minutes if it is reachable, infinite if there was none.", "node"),
		sealed:             d("wireguard_bytes_total", "Bytes of encrypted packets to and from the node since its newest key.", "node", "direction"),
		endpoints:          d("network_endpoints", "Tasks on the network, on all nodes.", "network", "state"),
		revision:           d("network_revision", "Revision of the network that this node's kernel holds.", "network"),
		receivedRevision:   d("network_revision_told", "Newest revision of the network that a manager sent to this node.", "network"),
		lagTime:            d("network_lag_seconds", "How long the kernel has held an older revision than the newest; 0 if it holds the newest.", "network"),
		answers:            d("dns_answers_total", "Answers of the resolver.", "source", "rcode"),
		answerTime:         d("dns_answer_seconds", "Time from a query's arrival to its answer.", "source"),
		tasks:              d("tasks", "Tasks of this node.", "state"),
		certificate:        d("certificate_expiry_timestamp_seconds", "When this node's certificate expires."),
	}, tables: newTableDescs()}
}

// Describe sends nothing, since the set of metrics depends on the node's role.
func (c *collector) Describe(chan<- *prometheus.Desc) {}

// Collect reads all parts. If one of them fails, it still returns the others.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	c.turn.Lock()
	defer c.turn.Unlock()
	s := sink{out}
	s.gauge(c.descs.info, 1, c.version)
	v := c.o.View()
	c.readable(s, "overlay", c.overlay(s, v))
	c.readable(s, "balancer", c.balancer(s, v))
	c.readable(s, "maps", c.maps(s))
	c.readable(s, "connections", c.tables.collect(s, c.o))
	c.networks(s, v)
	c.resolver(s)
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
	s.gauge(c.descs.readable, boolValue(err == nil), part)
}

func (c *collector) overlay(s sink, v View) error {
	for kind, n := range c.o.Overlay.Repairs() {
		s.counter(c.descs.repairs, n, "overlay", kind)
	}
	for transport, n := range c.o.Overlay.Transports() {
		s.gauge(c.descs.peers, float64(n), string(transport))
	}
	names := nodeLabels(v.Nodes)
	for _, p := range c.o.Overlay.EncryptedPeers() {
		age, name := math.Inf(1), cmp.Or(names[p.ID], p.ID)
		if !p.Handshake.IsZero() {
			age = c.o.now().Sub(p.Handshake).Seconds()
		}
		s.gauge(c.descs.handshake, age, name)
		s.counter(c.descs.sealed, p.Sent, name, "to")
		s.counter(c.descs.sealed, p.Received, name, "from")
	}
	drops, err := c.o.Overlay.Drops()
	for reason, n := range drops {
		s.counter(c.descs.drops, n, "overlay", reason)
	}
	return err
}

func (c *collector) maps(s sink) error {
	if c.o.Maps == nil {
		return nil
	}
	fills, err := c.o.Maps()
	for _, f := range fills {
		s.gauge(c.descs.entries, float64(f.Entries), f.Part, f.Map)
		s.gauge(c.descs.capacity, float64(f.Capacity), f.Part, f.Map)
	}
	return err
}

func (c *collector) balancer(s sink, v View) error {
	for kind, n := range c.o.Keeper.Repairs() {
		s.counter(c.descs.repairs, n, "balancer", kind)
	}
	stats, err := c.o.Balancer.Stats()
	if err != nil {
		return err
	}
	for reason, n := range stats.Drops {
		s.counter(c.descs.drops, n, "balancer", reason)
	}
	forwarded := v.Desired.IPVS.IsPortForward // only the HTTP proxy uses these ports, and has its own metrics
	for _, svc := range stats.Services {
		if forwarded(svc.Key) {
			continue
		}
		labels := serviceLabels(v, svc.Key, svc.Name)
		s.counter(c.descs.connections, svc.Connections, labels...)
		s.counter(c.descs.packets, svc.Packets, labels...)
		for reason, n := range svc.Refused {
			s.counter(c.descs.refused, n, append(labels, reason)...)
		}
		for _, b := range svc.Backends {
			c.backend(s, append(labels, b.Addr.String()), b.Counts)
		}
	}
	for _, e := range c.o.Keeper.Ejected() {
		s.gauge(c.descs.ejected, float64(e.Until.Unix()), append(serviceLabels(v, e.Key, e.Service), e.Addr.String())...)
	}
	for e, n := range c.o.Keeper.Ejections() {
		s.counter(c.descs.ejections, n, append(serviceLabels(v, e.Key, e.Service), string(e.Failure))...)
	}
	for _, svc := range v.Desired.IPVS.Services {
		if forwarded(svc.Key) {
			continue
		}
		serving, draining := countBackends(svc)
		labels := serviceLabels(v, svc.Key, svc.Name)
		s.gauge(c.descs.backends, float64(serving), append(labels, "serving")...)
		s.gauge(c.descs.backends, float64(draining), append(labels, "draining")...)
	}
	return c.flows(s, v)
}

// backend sends the metrics of one backend. The last label is its address. backend may append to labels.
func (c *collector) backend(s sink, labels []string, n ebpf.Counts) {
	s.counter(c.descs.backendConnections, n.Connections, labels...)
	s.counter(c.descs.backendBytes, n.Bytes, append(labels, "to")...)
	s.counter(c.descs.backendBytes, n.AnswerBytes, append(labels, "from")...)
	for kind, failures := range map[string]uint64{"refused": n.Refusals, "timeout": n.Timeouts, "reset": n.Resets} {
		s.counter(c.descs.backendFailures, failures, append(labels, kind)...)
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
			s.gauge(c.descs.endpoints, float64(count), n.Name, string(state))
		}
		s.gauge(c.descs.revision, float64(v.Held[n.ID]), n.Name)
		s.gauge(c.descs.receivedRevision, float64(n.Revision), n.Name)
		lag := 0.0
		if since, behind := v.Behind[n.ID]; behind {
			lag = c.o.now().Sub(since).Seconds()
		}
		s.gauge(c.descs.lagTime, lag, n.Name)
	}
}

func (c *collector) resolver(s sink) {
	stats := c.o.Resolver.Stats()
	for _, a := range stats.Answers {
		s.counter(c.descs.answers, a.Count, a.Source, a.Rcode)
	}
	s.counter(c.descs.drops, stats.Shed, "resolver", "share")
	for _, l := range stats.Latency {
		s.histogram(c.descs.answerTime, histogram.Snapshot{Count: l.Count, Sum: l.Sum, Buckets: l.Buckets}, l.Source)
	}
}

func (c *collector) member(s sink, v View) {
	m := c.o.Member()
	for state, n := range m.Tasks {
		s.gauge(c.descs.tasks, float64(n), string(state))
	}
	if !m.CertificateExpires.IsZero() {
		s.gauge(c.descs.certificate, float64(m.CertificateExpires.Unix()))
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
