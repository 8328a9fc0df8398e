package userchain

import (
	"net/netip"
	"slices"
	"strings"
)

// somePort stands for the source port of a connection.
const somePort = 40000

// laterFlags returns those of the segments that follow the SYN of an ordinary connection.
func laterFlags() []string { return []string{"ACK", "PSH,ACK", "FIN,ACK", "RST", "RST,ACK"} }

// outgoing is a packet of a container's own connection, in some states of conntrack.
func outgoing(container end, states ...string) packet {
	container.port = somePort
	return packet{from: container, to: end{outside: true}, states: states}
}

// incoming is a response in such a connection.
func incoming(container end) packet {
	container.port = somePort
	return packet{from: end{outside: true}, to: container, states: []string{"ESTABLISHED", "SNAT"}, reply: true, flags: laterFlags()}
}

// portPackets returns a client's first packet to a published port, its later ones, and the responses, as they pass FORWARD.
func portPackets(container end, p Port) (first, later, response packet) {
	container.port = p.Target
	first = packet{from: end{outside: true}, to: container, protocol: p.Protocol, called: p.Published}
	first.states, first.flags = []string{"NEW", "DNAT"}, []string{"SYN"}
	later = first
	later.states, later.flags = []string{"ESTABLISHED", "DNAT"}, laterFlags()
	response = later
	response.from, response.to, response.reply = container, end{outside: true, port: somePort}, true
	return first, later, response
}

func (j *judge) judgePort(container end, p Port) {
	first, later, response := portPackets(container, p)
	if j.Forwarded {
		ourFirst, ourLater, ourResponse := portPackets(j.task, p)
		j.compare(first, ourFirst)
		j.compare(later, ourLater)
		j.compare(response, ourResponse)
		return
	}
	if j.Called {
		ours := first
		ours.to, ours.states = end{node: j.node, port: p.Published}, []string{"NEW"}
		j.compare(first, ours)
		j.judgeAccepts(ours)
	}
	for _, s := range j.follow(first).steps {
		if !j.Called && s.rule().denies() {
			j.report(s.rule())
		}
	}
	j.judgeUnseen(later, first)
	j.judgeUnseen(response, first)
}

// follow returns the outcome of DOCKER-USER, without the steps that mean containers where the packet has another machine.
func (j *judge) follow(p packet) outcome {
	o := j.chains.follow(p, name)
	if o.unvisited != nil { // unknown is not equivalent
		j.report(*o.unvisited)
	}
	o.steps = slices.DeleteFunc(o.steps, func(s step) bool {
		return slices.ContainsFunc(s.open, func(c condition) bool {
			subnet, _ := netip.ParsePrefix(c.value())
			isLocal := covers(j.bridges, subnet) || covers(j.Tasks, subnet)
			isSender := c.key == "-s" && p.from.outside && (isLocal || j.containerIn(c, s.rule()).IsValid())
			return !c.negated && (isSender || c.key == "-d" && p.to.outside && isLocal)
		})
	})
	return o
}

// compare reports the rules by which the outcomes for a container's packet and for a task's differ. A rule that names tasks is meant
// that way.
func (j *judge) compare(docker, here packet) {
	was, is := j.follow(docker), j.follow(here)
	for _, s := range was.lacking(is) {
		if r := s.blame(docker, here, is); !j.namesTasks(r) && !j.isRestricted(s, docker) {
			j.report(r)
		}
	}
	for _, s := range is.lacking(was) {
		if !slices.ContainsFunc(s.path, j.namesTasks) && !j.isRestricted(s, here) {
			j.report(s.blame(here, docker, was))
		}
	}
}

func (j *judge) namesTasks(r rule) bool {
	return isTaskDevice(r.option("-i")) || isTaskDevice(r.option("-o")) || covers(j.Tasks, r.prefix("-s")) || covers(j.Tasks, r.prefix("-d"))
}

// isRestricted reports whether a step only keeps a container's packet from a range that is closed for tasks anyway.
func (j *judge) isRestricted(s step, p packet) bool {
	closed := func(r rule) bool { return covers(j.Restricted, r.prefix("-d")) }
	return p.to.outside && s.rule().denies() && slices.ContainsFunc(s.path, closed)
}

// judgeUnseen reports the rules about packets that the chain does not see here. A rule that treats all packets of a connection alike has
// had its effect on the first one.
func (j *judge) judgeUnseen(p, first packet) {
	opening, unseen := j.follow(first), j.follow(p)
	for _, s := range unseen.steps {
		varies := func(c condition) bool { return c.module != "" && !isPlainModule(c.module) }
		// No client has the address of a cloud's metadata service.
		toMetadata := func(r rule) bool { return r.prefix("-d").Addr().IsLinkLocalUnicast() }
		switch {
		case j.isRestricted(s, p), p.reply && slices.ContainsFunc(s.path, toMetadata):
		case slices.ContainsFunc(s.open, varies), s.rule().target == "NFQUEUE":
			j.report(s.rule())
		case s.rule().denies() && !opening.anticipates(s, unseen):
			j.report(s.rule())
		}
	}
}

// judgeAccepts reports the rules that accept a packet in INPUT, although that chain denies its port or some client on purpose.
func (j *judge) judgeAccepts(p packet) {
	closes := slices.ContainsFunc(j.input, func(r rule) bool {
		_, matches := step{}.extended(r, p)
		return matches && r.denies() && r.option("--dport")+r.option("--dports")+r.option("-s") != ""
	})
	w := walk{chains: j.chains, packet: p}
	w.visit(name, step{})
	for _, s := range w.steps {
		if closes && s.rule().target == "ACCEPT" {
			j.report(s.rule())
		}
	}
}

// judgeMarks reports the rules that mark the packets of containers, if another rule decides by a mark.
func (j *judge) judgeMarks() {
	readsMark := func(r rule) bool {
		return !r.isOurs() && slices.ContainsFunc(r.conditions, func(c condition) bool { return strings.HasSuffix(c.module, "mark") })
	}
	if !slices.ContainsFunc(j.rules, readsMark) {
		return
	}
	for _, r := range j.rules {
		namesContainers := IsBridge(r.option("-i")) || IsBridge(r.option("-o")) || covers(j.bridges, r.prefix("-s"))
		if strings.HasSuffix(r.target, "MARK") && namesContainers {
			j.report(r)
		}
	}
}

// judgeRulesBetweenContainers reports the rules that deny packets from one container to another.
func (j *judge) judgeRulesBetweenContainers() {
	for _, r := range j.rules {
		names := func(device, addr string) bool {
			return IsBridge(r.option(device)) || j.containerIn(condition{key: addr, values: []string{r.option(addr)}}, r).IsValid()
		}
		if r.denies() && names("-i", "-s") && (IsBridge(r.option("-o")) || covers(j.bridges, r.prefix("-d"))) {
			j.report(r)
		}
	}
}
