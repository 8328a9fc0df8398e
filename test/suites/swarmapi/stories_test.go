package swarmapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"time"
)

const image, ownMAC = "meshd/sample:latest", "02:00:00:00:00:42"

type story struct{ tell func(*run) }

var stories = []story{
	{func(r *run) { r.container(manager) }}, {(*run).service}, {func(r *run) { r.container(worker) }},
	{(*run).objects}, {func(r *run) { r.container(r.IntN(2)) }}, {(*run).service}, {(*run).machines},
}

func oneOf[T any](r *run, values ...T) T { return values[r.IntN(len(values))] }

// with returns base with about a third of some further fields. The arguments are pairs of a name and a value.
func (r *run) with(base object, further ...any) object {
	for i := 0; i < len(further); i += 2 {
		if r.IntN(3) == 0 {
			base[further[i].(string)] = further[i+1]
		}
	}
	return base
}

func list(items ...any) []any { return items }

var labels = object{"team": "shop"}

// network creates an overlay network, which has the subnet of the run if fixed is set. It has no IPv6, because Docker Swarm never
// allocates a network with such a subnet.
func (r *run) network(name string, fixed bool) string {
	spec := r.with(object{"Name": r.prefix() + name, "Driver": "overlay", "Attachable": true},
		"Internal", true, "Labels", labels, "Options", object{"com.docker.network.driver.mtu": "1400"})
	if fixed {
		spec["IPAM"] = object{"Driver": "default", "Config": list(r.with(object{"Subnet": r.subnet() + "0/24"}, "Gateway", r.subnet()+"254"))}
	}
	if name == "front" && spec["Internal"] != nil {
		r.remark = "internal "
	}
	return r.create(manager, "networks", name, spec)
}

// container runs a plain container on overlay networks, and then a copy from its inspection, as Recreate in Portainer does.
func (r *run) container(node int) {
	first := r.network("front", true)
	r.network("back", false)
	// Docker Swarm often fails to start a container whose networks its node does not have yet.
	r.awaitTask(r.create(manager, "services", "anchor", object{"Name": r.prefix() + "anchor", "TaskTemplate": object{
		"ContainerSpec": object{"Image": image, "StopGracePeriod": 0},
		"Placement":     object{"Constraints": list("node.role==" + roles[node])},
		"Networks":      list(object{"Target": first}, object{"Target": r.prefix() + "back"}),
	}}))
	addrs := object{"IPv4Address": r.subnet() + "200"}
	front, back := oneOf(r, r.prefix()+"front", r.prefix()+"front", first), r.prefix()+"back"
	endpoint := r.with(object{}, "Aliases", list("www"), "IPAMConfig", addrs, "MacAddress", ownMAC, "GwPriority", 5,
		"Links", list("other:friend"),
		"DriverOpts", object{"com.docker.network.endpoint.sysctls": "net.ipv4.conf.IFNAME.log_martians=1"})
	host := r.with(object{"NetworkMode": front}, "Dns", list("192.0.2.53"), "DnsSearch", list("example.test"), "DnsOptions", list("ndots:2"),
		"ExtraHosts", list("pay:192.0.2.7"), "RestartPolicy", object{"Name": "unless-stopped"},
		"PortBindings", object{"8080/tcp": list(object{"HostPort": fmt.Sprint(20000 + 1000*r.index + r.seed%1000)})})
	id := r.create(node, "containers", "app", r.with(object{
		"Image": image, "StopTimeout": 0, "HostConfig": host, "ExposedPorts": object{"8080/tcp": object{}},
		"NetworkingConfig": object{"EndpointsConfig": r.with(object{front: endpoint}, back, object{})},
	}, "Hostname", "shop", "Domainname", "example.test", "Labels", labels))
	path := "/containers/" + id
	r.look("created container", node, path+"/json")
	r.do("start", node, "POST "+path+"/start", nil)
	r.look("running container", node, path+"/json")
	r.look("list of containers", node, "/containers/json?filters="+filter("network", r.prefix()+"front", "id", id))
	r.look("network in use", node, "/networks/"+r.prefix()+"front")
	if r.IntN(2) == 0 {
		r.do("disconnect", node, "POST /networks/"+back+"/disconnect", object{"Container": id})
		settings := r.with(object{}, "Aliases", list("api"))
		r.do("connect", node, "POST /networks/"+back+"/connect", object{"Container": id, "EndpointConfig": settings})
	}
	was := r.look("connected container", node, path+"/json")
	r.do("stop", node, "POST "+path+"/stop", nil)
	r.look("stopped container", node, path+"/json")
	r.remove(node, "containers", id)
	if r.name == "swarm" { // it frees them a moment later
		r.await("its addresses to be free", func() bool { return r.isUnused(first) })
	}

	again := object{"HostConfig": at(was, "HostConfig"), "NetworkingConfig": object{"EndpointsConfig": at(was, "NetworkSettings.Networks")}}
	config, _ := at(was, "Config").(object)
	maps.Copy(again, config)
	path = "/containers/" + r.create(node, "containers", "copy", again)
	r.do("start of the copy", node, "POST "+path+"/start", nil)
	r.look("copied container", node, path+"/json")
}

// isUnused reports whether no container has an address on a network.
func (r *run) isUnused(network string) bool {
	_, tasks := r.call(manager, "GET /tasks?filters="+filter("runtime", "attachment"), nil)
	all, _ := tasks.([]any)
	for _, t := range all {
		attachments, _ := at(t, "NetworksAttachments").([]any)
		for _, a := range attachments {
			if text(a, "Network.ID") == network {
				return false
			}
		}
	}
	return true
}

// filter takes pairs of a name and a value.
func filter(pairs ...string) string {
	all := object{}
	for i := 0; i < len(pairs); i += 2 {
		all[pairs[i]] = object{pairs[i+1]: true}
	}
	encoded, _ := json.Marshal(all)
	return url.QueryEscape(string(encoded))
}

func (r *run) awaitTask(service string) (task any) {
	r.await("a task to run", func() bool {
		_, tasks := r.call(manager, "GET /tasks?filters="+filter("service", service), nil)
		all, _ := tasks.([]any)
		for _, t := range all {
			if text(t, "Status.State") == "running" {
				task = t
			}
		}
		return task != nil
	})
	r.alias(text(task, "ID"), "task")
	r.alias(text(task, "Status.ContainerStatus.ContainerID"), "container of the task")
	return task
}

// file creates a secret or a config, and returns a reference to it.
func (r *run) file(kind, field string) object {
	id := r.create(manager, kind, kind, r.with(object{"Name": r.prefix() + kind, "Data": "aGVsbG8="},
		"Labels", labels, "Templating", object{"Name": "golang"}))
	return object{field + "ID": id, field + "Name": r.prefix() + kind, "File": object{"Name": kind, "UID": "0", "GID": "0", "Mode": 0o444}}
}

func (r *run) serviceSpec() object {
	network := r.network("front", r.IntN(2) == 0)
	container := r.with(object{"Image": image, "StopGracePeriod": time.Second},
		"Env", list("A=1"), "Labels", labels, "Hostname", "{{.Service.Name}}", "User", "1000", "Init", true, "ReadOnly", true,
		"Secrets", list(r.file("secrets", "Secret")), "Configs", list(r.file("configs", "Config")), "Hosts", list("192.0.2.7 pay"),
		"Mounts", list(oneOf(r, object{"Type": "tmpfs", "Target": "/tmp"}, object{"Type": "volume", "Target": "/data"})),
		"DNSConfig", object{"Nameservers": list("192.0.2.53")}, "CapabilityDrop", list("CAP_CHOWN"),
		"Sysctls", object{"net.core.somaxconn": "512"}, "Ulimits", list(object{"Name": "nofile", "Soft": 512, "Hard": 1024}))
	template := r.with(object{"ContainerSpec": container, "Placement": object{"Constraints": list("node.role==worker")}},
		"Networks", list(r.with(object{"Target": oneOf(r, network, r.prefix()+"front")}, "Aliases", list("www"))),
		"Resources", object{"Limits": object{"MemoryBytes": 64 << 20}, "Reservations": object{"NanoCPUs": 1e7}},
		"RestartPolicy", r.with(object{}, "Condition", "on-failure", "Delay", time.Second, "MaxAttempts", 3),
		"LogDriver", object{"Name": "local"})
	port := r.with(object{"TargetPort": 8080}, "PublishedPort", 24000+1000*r.index+r.seed%1000, "Protocol", "udp", "PublishMode", "host")
	rollout := func() object {
		return r.with(object{}, "Parallelism", 2, "Delay", time.Second, "FailureAction", "continue", "Order", "stop-first")
	}
	return r.with(object{"Name": r.prefix() + "web", "TaskTemplate": template},
		"Labels", labels, "Mode", oneOf(r, object{"Global": object{}}, object{"Replicated": object{"Replicas": 1}}),
		"UpdateConfig", rollout(), "RollbackConfig", rollout(),
		"EndpointSpec", oneOf(r, object{"Ports": list(port)}, object{"Ports": list(port)}, object{"Mode": "dnsrr"}))
}

// service runs a service, changes it, and creates it again from its inspection.
func (r *run) service() {
	id := r.create(manager, "services", "web", r.serviceSpec())
	task := r.awaitTask(id)
	r.look("task", manager, "/tasks/"+text(task, "ID"))
	r.look("container of a task", worker, "/containers/"+text(task, "Status.ContainerStatus.ContainerID")+"/json")
	r.look("list of services", manager, "/services?status=true&filters="+filter("id", id))
	r.look("service with defaults", manager, "/services/"+id+"?insertDefaults=true")
	was := r.look("service", manager, "/services/"+id)
	spec, _ := at(was, "Spec").(object)
	if spec == nil {
		return
	}
	spec["Labels"] = object{"changed": "yes"}
	r.do("update", manager, fmt.Sprintf("POST /services/%s/update?version=%v", id, at(was, "Version.Index")), spec)
	r.look("updated service", manager, "/services/"+id)
	r.remove(manager, "services", id)
	spec["Mode"], spec["Name"] = object{"Replicated": object{"Replicas": 0}}, r.prefix()+"copy"
	_, copied := r.call(manager, "GET /services/"+r.create(manager, "services", "copy", spec), nil)
	r.record("copied service: .Spec", at(copied, "Spec"))
}

// objects creates networks, secrets and configs again from their inspections.
func (r *run) objects() {
	id := r.network("front", r.IntN(2) == 0)
	r.await("the network's subnets", func() bool {
		_, n := r.call(manager, "GET /networks/"+id, nil)
		return text(n, "Driver") != "" && at(n, "IPAM.Config") != nil
	})
	was := r.look("network", manager, "/networks/"+id)
	r.look("list of networks", manager, "/networks?filters="+filter("id", id))
	r.look("unused network on a worker", worker, "/networks/"+id)
	r.do("second network", manager, "POST /networks/create", was)
	r.remove(manager, "networks", id)
	if o, ok := was.(object); ok {
		o["Name"] = r.prefix() + "copy"
		id = r.create(manager, "networks", "copy", o)
		r.await("the copy", func() bool {
			_, n := r.call(manager, "GET /networks/"+id, nil)
			return id == "" || text(n, "Driver") != ""
		})
		r.look("copied network", manager, "/networks/"+id)
	}
	for _, kind := range [][2]string{{"secrets", "Secret"}, {"configs", "Config"}} {
		spec, _ := at(r.look(kind[0], manager, "/"+kind[0]+"/"+text(r.file(kind[0], kind[1]), kind[1]+"ID")), "Spec").(object)
		again := object{"Data": "aGVsbG8="}
		maps.Copy(again, spec)
		r.do("second of "+kind[0], manager, "POST /"+kind[0]+"/create", again)
		again["Name"] = r.prefix() + "more-" + kind[0]
		r.look("copied "+kind[0], manager, "/"+kind[0]+"/"+r.create(manager, kind[0], "more-"+kind[0], again))
	}
}

// machines looks at the swarm and its nodes, and sends their specs back.
func (r *run) machines() {
	for node, name := range roles {
		_, info := r.call(node, "GET /info", nil)
		r.record("info of the "+name+": ", at(info, "Swarm"))
		path := "/nodes/" + text(info, "Swarm.NodeID")
		was := r.look("node "+name, manager, path)
		r.do("update of the "+name, manager, fmt.Sprintf("POST %s/update?version=%v", path, at(was, "Version.Index")), at(was, "Spec"))
	}
	was := r.look("swarm", manager, "/swarm")
	r.do("update of the swarm", manager, fmt.Sprint("POST /swarm/update?version=", at(was, "Version.Index")), at(was, "Spec"))
	for _, kind := range []string{"swarm", "nodes", "services", "tasks", "secrets", "configs"} {
		r.do(kind+" on a worker", worker, "GET /"+kind, nil)
		r.do("missing one of "+kind, manager, "GET /"+kind+"/missing", nil)
	}
	r.do("new network on a worker", worker, "POST /networks/create", object{"Name": r.prefix() + "net", "Driver": "overlay"})
}
