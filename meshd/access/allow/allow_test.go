package allow

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// These return the members of a service's spec in JSON.
func inTask(text string) string      { return `"TaskTemplate":{` + text + `}` }
func inContainer(text string) string { return inTask(`"ContainerSpec":{` + text + `}`) }
func inLabels(text string) string    { return `"Labels":{` + text + `}` }
func inRoute(text string) string     { return inLabels(`"mesh.http.host":"shop.example",` + text) }
func inPort(text string) string      { return `"EndpointSpec":{"Ports":[{` + text + `}]}` }
func inBind(text string) string {
	return inContainer(`"Mounts":[{"Type":"bind","Source":` + text + `}]`)
}
func inVolume(text string) string {
	return inContainer(`"Mounts":[{"Type":"volume","Source":` + text + `}]`)
}
func inNetwork(text string) string { return inTask(`"Networks":[{"Target":` + text + `}]`) }

func fill(t *testing.T, spec any, members ...string) {
	t.Helper()
	in := json.NewDecoder(strings.NewReader("{" + strings.Join(members, ",") + "}"))
	in.DisallowUnknownFields()
	if err := in.Decode(spec); err != nil {
		t.Fatal(members, err)
	}
}

func inStack(name string) swarm.Annotations {
	stack, _, _ := strings.Cut(name, "_")
	return swarm.Annotations{Name: name, Labels: map[string]string{store.StackLabel: stack}}
}

func serviceWith(t *testing.T, name string, members ...string) *store.Service {
	s := &store.Service{SpecVersion: 2}
	s.ID, s.Spec.Annotations, s.Spec.TaskTemplate.ContainerSpec = name, inStack(name), &swarm.ContainerSpec{Image: "nginx"}
	fill(t, &s.Spec, members...)
	return s
}

func networkWith(t *testing.T, name string, members ...string) *store.Network {
	n := &store.Network{}
	n.ID, n.Spec.Annotations = name, inStack(name)
	fill(t, &n.Spec, members...)
	return n
}

// twoStacks calls fn with a cluster in which shop has some grants, and bank has what shop must not reach.
func twoStacks(t *testing.T, fn func(*store.View), more ...store.Object) {
	twoStacksStore(t, more...).View(fn)
}

func twoStacksStore(t *testing.T, more ...store.Object) *store.Store {
	st, p := storetest.New()
	cluster := &store.Cluster{Level: store.Capability}
	cluster.ID, cluster.Spec.Labels = "cluster", map[string]string{label.Restricted: "192.0.2.0/28", label.PolicyOfStack + "shop": "deny"}
	storetest.Create(t, st, p, cluster)
	for _, name := range []string{"shop_key", "bank_key"} {
		secret, config, node := &store.Secret{}, &store.Config{}, &store.Node{}
		secret.ID, secret.Spec.Annotations, config.ID, config.Spec.Annotations, node.ID = name, inStack(name), name+".conf", inStack(name), name+".node"
		more = append(more, secret, config, node)
	}
	storetest.Create(t, st, p, append(more,
		&store.Stack{
			Name: "shop", Hosts: []string{"shop.example", "*.shop.example"}, Ports: []string{"8000-8010/tcp"}, Networks: []string{"shared"},
			Paths: []string{"/srv/shop", "/etc/localtime:ro"},
		},
		networkWith(t, "shared"), networkWith(t, "bank_net"), networkWith(t, "shop_net", `"IPAMOptions":{"Configs":[{"Subnet":"10.7.0.0/24"}]}`),
		serviceWith(t, "bank_api", inNetwork(`"shared","Aliases":["api"]},{"Target":"bank_net"`),
			inLabels(`"mesh.http.host":"bank.example,pay.shop.example","mesh.http.forward-auth":"web"`)),
		serviceWith(t, "bank_db", inNetwork(`"bank_net","Aliases":["db"]`), inVolume(`"bank_data"`)),
		serviceWith(t, "shop-prod_db", inContainer(inLabels(`"mesh.compose":"db"`))),
		serviceWith(t, "shop_agent", inVolume(`"shop_scripts"`), inContainer(`"CapabilityAdd":["SYS_ADMIN"]`)),
		&store.Volume{Name: "shop_lost-7", NodeID: "node"}, &store.Repository{Path: "p", Volume: "shop_saved", Service: "bank_db"},
	)...)
	return st
}

// wantRefusal checks that an error is a refusal with a text, or nil if that is empty.
func wantRefusal(t *testing.T, what string, err error, text string) {
	t.Helper()
	if text == "" && err != nil || text != "" && (!errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), text)) {
		t.Errorf("%s: got %v, want %q", what, err, text)
	}
}

// waysOut returns the members of specs, each with a part of its refusal, or with "" if it is allowed.
func waysOut() [][2]string {
	cases := [][2]string{
		// Root on a node.
		{inBind(`"/srv/shop/"`), ""},
		{inBind(`"/etc/localtime","ReadOnly":true`), ""},
		{inBind(`"/etc/localtime"`), "meshctl access grant shop --path /etc/localtime"},
		{inBind(`"/"`), "only an admin"},
		{inBind(`"/srv/shop/link"`), "is not granted"},
		{inBind(`"/srv/shop/link/.."`), `without ".."`},
		{inBind(`"/srv/shop{{.Service.Labels.x}}"`), "templates"},
		{inBind(`"/srv/it's $HOME"`), `--path '/srv/it'\''s $HOME'`},
		{inBind(`"/srv/shop","BindOptions":{"Propagation":"rshared"}`), "Propagation"},
		{inBind(`"/var/run/docker.sock"`), "mesh.api=viewer"},
		{inBind(`"/var/run/docker.sock"`) + "," + inContainer(inLabels(`"mesh.api":"viewer"`)), ""},
		{inBind(`"/run/meshd.sock"`) + "," + inContainer(inLabels(`"mesh.api":"viewer"`)), "only an admin"},
		{inContainer(inLabels(`"mesh.api":"admin"`)), "mesh.api"},
		{inVolume(`"","VolumeOptions":{"DriverConfig":{"Options":{"o":"bind","device":"/"}}}`), "Driver.Options"},
		{inVolume(`"shop_a","VolumeOptions":{"DriverConfig":{"Name":"plugin"}}`), "volume driver"},
		{inVolume(`"shop_scripts"`), "other rights"},
		{inContainer(`"CapabilityDrop":["ALL"],"CapabilityAdd":["CAP_CHOWN"],"Privileges":{"NoNewPrivileges":true}`), ""},
		{inContainer(`"CapabilityAdd":["all"]`), "CapabilityAdd"},
		{inContainer(`"Privileges":{"Seccomp":{"Mode":"unconfined"}}`), "Seccomp"},
		{inContainer(`"Privileges":{"AppArmor":{"Mode":"disabled"}}`), "AppArmor"},
		{inContainer(`"Privileges":{"SELinuxContext":{"Disable":true}}`), "SELinux"},
		{inContainer(`"Sysctls":{"kernel.core_pattern":"x"}`), "Sysctls"},
		{inNetwork(`"host"`), `Networks: "host"`},
		{inTask(`"Runtime":"plugin"`), "Runtime"},
		// The data and images of others.
		{inContainer(inLabels(`"mesh.compose":"prod-web"`)), ""},
		{inContainer(inLabels(`"mesh.compose":"prod-db"`)), "names of another stack"},
		{inVolume(`"{{.Service.Name}}-{{.Task.Slot}}"`), ""},
		{inVolume(`"bank_data"`), "does not belong"},
		{inVolume(`"shop_lost-{{.Task.Slot}}"`), "does not belong"},
		{inVolume(`"{{if eq .Task.Slot \"2\"}}bank{{else}}shop{{end}}_data"`), "plain placeholders"},
		{inVolume(`"shop_{{.Task.Slot}}_data"`), "no underscore"},
		{inVolume(`"shop_saved"`) + "," + inLabels(`"mesh.backup.keep":"1h"`), "does not belong"},
		{inVolume(`"shop_a","VolumeOptions":{"Labels":{"mesh.former-volume":"bank_data"}}`), "mesh.former-volume"},
		{inContainer(`"Secrets":[{"SecretID":"shop_key"}],"Configs":[{"ConfigID":"shop_key.conf"}]`), ""},
		{inContainer(`"Secrets":[{"SecretID":"bank_key"}]`), "Secrets"},
		{inContainer(`"Configs":[{"ConfigID":"bank_key.conf"}]`), "Configs"},
		{inContainer(`"Image":"bank_api"`), "--image bank_api"},
		{inLabels(`"mesh.pre-start":"[{\"image\":\"bank_api\"}]"`), "--image bank_api"},
		{inContainer(`"Mounts":[{"Type":"image","Source":"bank_api"}]`), `type "image"`},
		{inLabels(`"mesh.after":"bank_db"`), "mesh.after"},
		// Their traffic.
		{inNetwork(`"bank_net"`), "--network bank_net"},
		{inNetwork(`"bridge"`), "Networks"},
		{inNetwork(`"shared","Aliases":["web","shop_www","shop.example"]`), ""},
		{inNetwork(`"shop_net","Aliases":["db","bank.example"]`), ""},
		{inNetwork(`"shared"`) + "," + inContainer(`"Hostname":"db"`), "Hostname"},
		{inNetwork(`"shared"`) + "," + inContainer(`"Hostname":"{{lower \"DB\"}}"`), "Hostname"},
		{inPort(`"PublishedPort":8010`), ""},
		{inPort(`"PublishedPort":443,"PublishMode":"host"},{"PublishedPort":8010,"Protocol":"udp"},{`), "shop --port 8010/udp --port auto"},
		{inNetwork(`"shop_net"`) + "," + inLabels(`"mesh.vip":"shop_net=10.7.0.9"`), ""},
		{inNetwork(`"shared"`) + "," + inLabels(`"mesh.vip":"10.8.0.9"`), "mesh.vip"},
		{inLabels(`"mesh.ranges":"10.8.0.0/24"`), "mesh.ranges"},
		{inLabels(`"mesh.egress":"192.0.2.99"`), "mesh.egress"},
		// Their sites.
		{inRoute(`"mesh.http.a.host":"A.shop.example","mesh.http.auth":"shop_key","mesh.http.a.header.X-A":"b","mesh.http.header.X-B":"c"`), ""},
		{inRoute(`"mesh.http.a.host":"bank.example","mesh.http.a.path":"/login"`), "is taken outside of the stack"},
		{inLabels(`"mesh.http.host":"*.example"`), "is taken outside of the stack"},
		{inLabels(`"mesh.http.host":"*.example.org"`), "--host '*.example.org'"},
		{inLabels(`"mesh.http.host":"*"`), "--host '*'"},
		{inLabels(`"mesh.http.host":"pay.shop.example","mesh.http.weight":"9"`), "outside of the stack"},
		{inLabels(`"mesh.http.host":"*.shop.example"`), "outside of the stack"},
		{inLabels(`"mesh.http.host":"a.shop.example","mesh.http.www":"remove"`), "--host www.a.shop.example"},
		{inLabels(`"mesh.http.auth-server":"/verify"`), "about logins"},
		{inLabels(`"Traefik.http.middlewares.sso.compress":"true"`), "traefik.*"},
		{inLabels(`"traefik.enable":"false"`), ""},
		// Policy.
		{inLabels(`"mesh.policy":"deny","mesh.allow.to":"any,192.0.2.0/24"`), ""},
		{inLabels(`"mesh.policy":"allow"`), "lifts the default"},
		{inLabels(`"mesh.policy":"audit"`), "lifts the default"},
		{inLabels(`"mesh.allow.to":"192.0.2.3:80"`), "restricted"},
		{inLabels(`"com.docker.stack.namespace":"bank"`), store.StackLabel},
		// The node's network.
		{inTask(`"LogDriver":{"Name":"json-file","Options":{"max-size":"1m"}}`), ""},
		{inTask(`"LogDriver":{"Name":"syslog"}`), "LogDriver"},
		{inTask(`"LogDriver":{"Options":{"syslog-address":"tcp://192.0.2.1"}}`), "LogDriver.Options"},
		{inVolume(`"shop_a","VolumeOptions":{"DriverConfig":{"Options":{"type":"nfs"}}}`), "Driver.Options"},
		{inRoute(`"mesh.http.forward-auth":"http://192.0.2.1/"`), "forward-auth"},
		{inRoute(`"mesh.http.forward-auth":"shop_login"`), ""},
		{inContainer(`"DNSConfig":{"Nameservers":["::ffff:192.0.2.1"]}`), "Nameservers"},
		// Capacity.
		{inContainer(`"OomScoreAdj":-1`), "OomScoreAdj"},
		{inContainer(`"Ulimits":[{"Name":"rtprio"}]`), "Ulimits"},
		{inTask(`"Resources":{"Reservations":{"GenericResources":[{}]}}`), "GenericResources"},
		{inLabels(`"mesh.schedule":"* * * * *","mesh.backup":"@hourly"`), ""},
		{inLabels(`"mesh.schedule":"@every 10s"`), "interval below"},
		{inLabels(`"mesh.backup":"0,30,31 * * * *"`), "interval below"},
	}
	for key := range strings.FieldsSeq("mesh.privileged mesh.devices mesh.engine-socket mesh.helper mesh.task mesh.one-off com.docker.swarm.task.id traefik.") {
		cases = append(cases, [2]string{inContainer(inLabels(`"` + key + `":"true"`)), key})
	}
	for key := range strings.FieldsSeq("auth certificate dns client-ca task-ca") {
		cases = append(cases, [2]string{inRoute(`"mesh.http.protocol":"https","mesh.http.` + key + `":"bank_key"`), key + `: "bank_key" not found`})
	}
	for alias := range strings.FieldsSeq("API db bank_future tasks.api pay.example.org") {
		cases = append(cases, [2]string{inNetwork(`"shared","Aliases":["` + alias + `"]`), "Aliases"})
	}
	return cases
}

func TestWaysOutOfAStack(t *testing.T) {
	twoStacks(t, func(v *store.View) {
		for _, c := range waysOut() {
			wantRefusal(t, c[0], Service(v, "shop", nil, serviceWith(t, "shop_web", c[0])), c[1])
			wantRefusal(t, "update to "+c[0], Service(v, "shop", serviceWith(t, "shop_web"), serviceWith(t, "shop_web", c[0])), c[1])
		}
	})
}

func TestWhatAnAdminHasAdded(t *testing.T) {
	plain, privileged := serviceWith(t, "shop_web"), serviceWith(t, "shop_web", inContainer(inLabels(`"mesh.privileged":"true"`)))
	const beyond = "only an admin can change or enter it"
	twoStacks(t, func(v *store.View) {
		wantRefusal(t, "dropping privileges", Service(v, "shop", privileged, plain), beyond)
		wantRefusal(t, "a command beside them", Template(v, "shop", privileged, &plain.Spec.TaskTemplate), beyond)
		wantRefusal(t, "a command with them", Template(v, "shop", plain, &privileged.Spec.TaskTemplate), label.Privileged)
		wantRefusal(t, "a hook", Template(v, "shop", plain, &order.Hook{}.Spec(&store.Spec{Template: plain.Spec.TaskTemplate}, 1).Template), "")
		kept := inTask(`"LogDriver":{"Name":"gelf"}`) + "," + inRoute(`"traefik.a":"1","traefik.b":"2","mesh.http.forward-auth":"bank_api"`)
		old, next := serviceWith(t, "shop_web", kept), serviceWith(t, "shop_web", kept, inContainer(`"Image":"caddy"`), inLabels(`"mesh.http.port":"81"`))
		wantRefusal(t, "keeping settings", Service(v, "shop", old, next), "")
		delete(next.Spec.Labels, "traefik.b")
		wantRefusal(t, "dropping a label for Traefik", Service(v, "shop", old, next), "traefik.*")
	})
	for state, want := range map[swarm.TaskState]string{swarm.TaskStateRunning: beyond, swarm.TaskStateShutdown: ""} {
		task := &store.Task{SpecVersion: 1}
		task.ID, task.ServiceID, task.Status.State = "task", plain.ID, state
		twoStacks(t, func(v *store.View) { wantRefusal(t, "an old task that is "+string(state), Confined(v, plain), want) },
			task, &store.Spec{ServiceID: plain.ID, Number: 1, Template: privileged.Spec.TaskTemplate})
	}
}

func TestLimitsOfAStack(t *testing.T) {
	sized := func(name, replicas string, more ...string) *store.Service {
		return serviceWith(t, name, append([]string{
			`"Mode":{"Replicated":{"Replicas":` + replicas + `}}`, inTask(`"Resources":{"Limits":{"MemoryBytes":104857600}}`),
		}, more...)...)
	}
	twoStacks(t, func(v *store.View) {
		for want, s := range map[string]*store.Service{
			"":                    sized("blog_web", "1"),
			"--max-replicas 9":    sized("blog_web", "7"),
			"--max-replicas 4":    sized("blog_web", "1", `"Mode":{"Replicated":null,"Global":{}}`),
			"--max-replicas 10":   sized("blog_web", "1", inTask(`"Resources":{"Reservations":{"NanoCPUs":8000000000}}`)),
			"--max-memory 1224M":  sized("blog_web", "1", inTask(`"Resources":{"Reservations":{"MemoryBytes":1073741824}}`)),
			"its limit is 500 Mi": sized("blog_web", "4", inTask(`"Resources":{"Limits":{"MemoryBytes":4611686018427387904}}`)),
			"--limit-memory":      serviceWith(t, "blog_web"),
			"concurrency":         sized("blog_web", "1", inLabels(`"mesh.schedule.concurrency":"allow"`)),
		} {
			wantRefusal(t, "a new service", Service(v, "blog", nil, s), want)
		}
		wantRefusal(t, "shrinking", Limits(v, "blog", sized("blog_db", "9"), sized("blog_db", "8")), "")
		command := &sized("blog_db", "1", inContainer(inLabels(`"mesh.one-off":"0x0"`))).Spec.TaskTemplate
		wantRefusal(t, "a command", Template(v, "blog", sized("blog_db", "2"), command), "")
		wantRefusal(t, "a command in a full stack", Template(v, "blog", sized("blog_db", "3"), command), "--max-replicas 4")
	}, &store.Stack{Name: "blog", MaxReplicas: 3, MaxMemory: 500 << 20}, sized("blog_db", "2"))
}

func TestNetworksAndFiles(t *testing.T) {
	twoStacks(t, func(v *store.View) {
		for want, members := range map[string]string{
			"":             `"Attachable":true,"DriverConfiguration":{"Name":"overlay","Options":{"encrypted":""}}`,
			"Ingress":      `"Ingress":true`,
			"macvlan":      `"DriverConfiguration":{"Name":"macvlan"}`,
			"vxlanid_list": `"DriverConfiguration":{"Options":{"com.docker.network.driver.overlay.vxlanid_list":"4097"}}`,
			"10.128.0.0/9": `"IPAMOptions":{"Configs":[{"Subnet":"10.128.0.0/9"}]}`,
			"mesh.network": inLabels(`"mesh.network":"bank_net"`),
		} {
			wantRefusal(t, members, Network(v, "shop", networkWith(t, "shop_new", members)), want)
		}
		secret := *v.Secret("shop_key")
		wantRefusal(t, "a secret", File(&secret), "")
		secret.Spec.Driver = &swarm.Driver{Name: "vault"}
		wantRefusal(t, "a secret with a driver", File(&secret), "Driver")
	})
}

func TestAliasOfAProjectMayHaveUnderscores(t *testing.T) {
	twoStacks(t, func(v *store.View) {
		for alias, want := range map[string]string{"shop-web_app-1": "", "shop-web_other": "is not granted"} {
			s := serviceWith(t, "shop_web_app", inNetwork(`"shared","Aliases":["`+alias+`"]`))
			wantRefusal(t, alias, Service(v, "shop", nil, s), want)
		}
	})
}
