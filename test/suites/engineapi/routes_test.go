package engineapi

// route describes the requests for a route of the engine. In all texts, CONTAINER, NETWORK, VOLUME and IMAGE stand for any reference to
// such an object; see references.
type route struct {
	line    string
	queries []string
	bodies  []string
	// filters are the keys of its filters, with a value each.
	filters []string
	// always is a part of the query without which the response would not end.
	always string
	// input says that the engine takes over the connection. slow routes are chosen less often.
	input, slow bool
}

// references has names, IDs, beginnings of IDs, names that look like those, and names of the cluster's objects.
var references = map[string][]string{
	"CONTAINER": {"front", "$running", "$running12", "$running4", "create", "$stopped", "nosuch", "Bad%20Name", "a/b"},
	"STOPPED":   {"create", "$stopped", "nosuch"},
	"NETWORK":   {"$overlay2", "$overlay2", "$bridge", "$bridge12", "$bridge4", "services", "bridge", "host", "nosuch"},
	"VOLUME":    {"front", "create", "nosuch", "a/b"},
	"IMAGE":     {"tools", "tools:latest", "spare/json:1", "$image", "$image12", "nosuch", "UPPER"},
}

const (
	newContainer = `{"Image":"tools","Cmd":["head"],"HostConfig":{"NetworkMode":"NETWORK"}}`
	ofContainer  = `{"Container":"CONTAINER"}`
)

// routes has every route of the engine, except those of the swarm and the profiles that measure for some seconds.
var routes = []route{
	{line: "GET /_ping"}, {line: "HEAD /_ping"}, {line: "GET /version"}, {line: "GET /info"}, {line: "OPTIONS /containers/json"},
	{line: "GET /events", always: "until=$now", queries: []string{"since=$began", "since=yesterday", "since=99999999999"},
		filters: []string{"type=container", "container=front", "event=create", "label=a"}},
	{line: "GET /system/df", queries: []string{"type=volume", "type=image", "type=none", "verbose=1"}, slow: true},
	{line: "POST /auth", bodies: []string{`{"serveraddress":"http://[","username":1}`}},
	{line: "GET /debug/pprof/cmdline"}, {line: "GET /debug/pprof/"}, {line: "GET /debug/pprof/nosuch"},
	{line: "GET /nosuch"}, {line: "PATCH /containers/CONTAINER"}, {line: "GET /"},

	{line: "GET /containers/json", queries: []string{"all=1", "limit=1", "limit=x", "size=1"},
		filters: []string{"name=front", "status=running", "status=odd", "network=NETWORK", "label=a", "volume=front",
			"is-task=false", "is-task=x"}},
	{line: "POST /containers/create", queries: []string{"name=new", "name=front", "name=-", "platform=odd"}, bodies: []string{
		newContainer, `{"Image":"nosuch"}`, `{"Image":"tools"}`, `{"image":"tools","cmd":["head"],"Cmd":["head"],"hostconfig":{}}`,
		`{"Image":"tools","Cmd":["head"],"HostConfig":{"Dns":7}}`, `{"Image":"tools","Cmd":["head"],"HostConfig":{},"HostConfig":{}}`,
		`{"Image":"tools","Cmd":["head"],"NetworkingConfig":{"EndpointsConfig":{"NETWORK":{"Aliases":["<a>"]}}}}`,
	}},
	{line: "GET /containers/CONTAINER/json", queries: []string{"size=1"}},
	{line: "GET /containers/CONTAINER/top", queries: []string{"ps_args=-o+pid", "ps_args=--odd"}, slow: true},
	{line: "GET /containers/CONTAINER/logs", queries: []string{"stdout=1", "stdout=1&timestamps=1", "stderr=1&tail=x", "stdout=1&since=x"}},
	{line: "GET /containers/CONTAINER/changes"}, {line: "GET /containers/CONTAINER/export", slow: true},
	{line: "GET /containers/STOPPED/stats", always: "stream=0", queries: []string{"one-shot=1"}},
	{line: "HEAD /containers/CONTAINER/archive", queries: []string{"path=/bin/head", "path=/nosuch"}, slow: true},
	{line: "GET /containers/CONTAINER/archive", queries: []string{"path=/bin/head", "path=/nosuch"}, slow: true},
	{line: "PUT /containers/CONTAINER/archive", queries: []string{"path=/bin", "path=/nosuch"},
		bodies: []string{"$tar", "$noise"}, slow: true},
	{line: "POST /containers/CONTAINER/start", slow: true},
	{line: "POST /containers/CONTAINER/stop", queries: []string{"t=0", "t=x"}, slow: true},
	{line: "POST /containers/CONTAINER/restart", queries: []string{"t=0", "t=x"}, slow: true},
	{line: "POST /containers/CONTAINER/kill", queries: []string{"signal=CONT", "signal=odd"}, slow: true},
	{line: "POST /containers/CONTAINER/pause", slow: true}, {line: "POST /containers/CONTAINER/unpause"},
	{line: "POST /containers/STOPPED/wait", queries: []string{"condition=not-running"}},
	{line: "POST /containers/CONTAINER/resize", queries: []string{"h=1&w=1", "h=x"}},
	{line: "POST /containers/CONTAINER/rename", queries: []string{"name=other", "name=front", "name=-"}, slow: true},
	{line: "POST /containers/STOPPED/update", bodies: []string{`{"RestartPolicy":{"Name":"no"}}`, `{"Memory":1}`}},
	{line: "DELETE /containers/CONTAINER", queries: []string{"force=1", "v=1", "link=1"}, slow: true},
	{line: "POST /containers/prune", filters: []string{"label=a", "label!=a", "until=x", "until=1h"}, slow: true},
	{line: "POST /containers/$running/attach", always: "stream=1&stdin=1&stdout=1", input: true, slow: true},
	{line: "POST /containers/STOPPED/attach", queries: []string{"logs=1&stdout=1", "detachKeys=odd"}, input: true},
	{line: "GET /containers/STOPPED/attach/ws"},
	{line: "POST /containers/CONTAINER/exec", bodies: []string{`{"Cmd":["head"]}`, `{"Cmd":[]}`}},
	{line: "POST /exec/$exec/start", bodies: []string{`{}`, `{"Tty":false}`}, input: true},
	{line: "POST /exec/nosuch/start", bodies: []string{`{}`}, input: true},
	{line: "GET /exec/$exec/json"}, {line: "POST /exec/nosuch/resize", queries: []string{"h=1&w=1"}},
	{line: "GET /containers/CONTAINER/checkpoints"}, {line: "POST /containers/STOPPED/checkpoints", bodies: []string{`{}`}},
	{line: "DELETE /containers/CONTAINER/checkpoints/a"},
	{line: "POST /commit", queries: []string{"container=nosuch", "container=front&repo=UPPER"}, bodies: []string{`{}`}},

	{line: "GET /networks",
		filters: []string{"name=services", "name=[", "driver=bridge", "type=builtin", "type=odd", "dangling=x", "scope=local"}},
	{line: "GET /networks/NETWORK", queries: []string{"verbose=true", "verbose=x", "scope=local", "scope=odd"}},
	{line: "POST /networks/create", bodies: []string{
		`{"Name":"new","CheckDuplicate":true}`, `{"Name":"services","CheckDuplicate":true}`, `{"Name":"host"}`, `{"Name":"new","Driver":7}`,
		`{"Name":"new","IPAM":{"Config":[{"Subnet":"odd"}]}}`, `{"Name":"new","Driver":"null"}`,
	}, slow: true},
	{line: "POST /networks/NETWORK/connect", bodies: []string{
		ofContainer, `{"Container":"CONTAINER","EndpointConfig":{"MacAddress":"02:00:00:00:00:42"}}`,
		`{"Container":"CONTAINER","EndpointConfig":{"Aliases":["a"],"aliases":["a"]}}`,
	}, slow: true},
	{line: "POST /networks/NETWORK/disconnect", bodies: []string{ofContainer, `{"Container":"CONTAINER","Force":true}`}, slow: true},
	{line: "DELETE /networks/NETWORK", slow: true},
	{line: "POST /networks/prune", filters: []string{"label=a", "label!=a", "until=x", "until=1h"}, slow: true},

	{line: "GET /volumes", filters: []string{"name=front", "dangling=true", "dangling=x", "label=a"}},
	{line: "GET /volumes/VOLUME"}, {line: "DELETE /volumes/VOLUME", queries: []string{"force=1"}},
	{line: "POST /volumes/create",
		bodies: []string{`{"Name":"new"}`, `{"Name":"front"}`, `{"Name":"-"}`, `{"Name":"new","DriverOpts":{"a":"b"}}`}},
	{line: "POST /volumes/prune", filters: []string{"label=a", "label!=a", "all=true", "all=x"}},

	{line: "GET /images/json", queries: []string{"all=1", "digests=1"}, filters: []string{"reference=tools", "dangling=x", "before=nosuch"}},
	{line: "GET /images/search", always: "limit=x"},
	{line: "GET /images/IMAGE/json"}, {line: "GET /images/IMAGE/history"}, {line: "GET /images/IMAGE/attestations"},
	{line: "GET /images/IMAGE/get", slow: true}, {line: "GET /images/get", queries: []string{"names=nosuch"}},
	{line: "POST /images/load", queries: []string{"quiet=1"}, bodies: []string{"$noise", "$tar"}},
	{line: "POST /images/create", always: "fromImage=UPPER"}, {line: "POST /images/UPPER/push"},
	{line: "POST /images/IMAGE/tag", queries: []string{"repo=new", "repo=UPPER", "repo=new&tag=-"}},
	{line: "DELETE /images/spare/json:1", queries: []string{"noprune=1"}}, {line: "DELETE /images/nosuch"},
	{line: "POST /images/prune", filters: []string{"label=a", "until=x", "dangling=true"}},
	{line: "GET /distribution/UPPER/json"},

	{line: "POST /build", queries: []string{"dockerfile=nosuch", "buildargs=x", "networkmode=bridge", "version=9"},
		bodies: []string{"$tar", "$noise"}, slow: true},
	{line: "POST /build/prune", queries: []string{"keep-storage=x"}, filters: []string{"until=1h"}, slow: true}, {line: "POST /build/cancel"},
	{line: "POST /session"},
	{line: "POST /moby.buildkit.v1.Control/ListWorkers", bodies: []string{"\x00\x00\x00\x00\x00"}},
	{line: "POST /moby.buildkit.v1.Control/NoSuchMethod", bodies: []string{"\x00\x00\x00\x00\x00"}},

	{line: "GET /plugins", filters: []string{"enabled=x", "capability=volumedriver"}},
	{line: "GET /plugins/privileges", always: "remote=UPPER"},
	{line: "GET /plugins/nosuch/json"}, {line: "DELETE /plugins/nosuch"},
	{line: "POST /plugins/nosuch/enable", queries: []string{"timeout=0"}},
	{line: "POST /plugins/nosuch/disable"}, {line: "POST /plugins/pull", always: "remote=UPPER", bodies: []string{`[]`}},
	{line: "POST /plugins/nosuch/push"}, {line: "POST /plugins/nosuch/upgrade", always: "remote=UPPER", bodies: []string{`[]`}},
	{line: "POST /plugins/nosuch/set", bodies: []string{`["a=b"]`}},
	{line: "POST /plugins/create", always: "name=UPPER", bodies: []string{"$tar"}},
}
