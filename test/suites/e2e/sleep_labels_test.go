package e2e

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
)

// sleepCase is a service with mesh.idle and a further label. In its texts, ~ stands for a space within an argument, NAME for the
// service, NODE for the ID of its node, ENTRY for the address of the other node, CLIENT for that of the outside client, BIN for the
// directory of the binaries, and PEM for a file with the secret pem.
type sleepCase struct {
	// label has the label that the case is about, and flags further ones of "service create". peer has those of a service NAME-peer.
	label, flags, peer string
	// ways lists how clients come: by host, port or call. The default is the first for labels of routes, and otherwise all.
	ways string
	// url and curl change the request by host name. want is a part of each response, by default of the request as the task has got it.
	url, curl, want string
	// refused is a part of the error if the label cannot be used beside mesh.idle.
	refused string
	// quick cases also run outside of the long run.
	quick bool
}

const (
	withData   = "--mount src=NAME,dst=/data"
	withShell  = "--mount type=bind,src=BIN/sample,dst=/bin/sh,ro"
	withCheck  = withShell + " --health-interval 1h --health-cmd sample~get~127.0.0.1:8080/healthz"
	withBackup = withData + " -l mesh.backup=@daily"
	withTLS    = "-l mesh.http.protocol=https --secret pem -e SAMPLE_TLS=/run/secrets/pem"
	asJob      = "--mode replicated-job -l mesh.schedule=@daily"
	loginFlags = "-l mesh.idle=1s -l mesh.http.auth-server=/healthz"
	secureURL  = "https://NAME.test/request/"
	// sesame is the user ann with the password sesame.
	sesame = "ann:{SHA}CEo1Ae3vaEXy8eQZjsOiuBz1xrw="
)

var sleepCases = []sleepCase{
	{label: "mesh.idle=1s", flags: withCheck + " -e SAMPLE_WARMUP=1s", ways: "host port", quick: true},
	{label: "mesh.idle.wait=1m"},
	{label: "mesh.scale=0..3"},
	{label: "mesh.scale.target=connections:5", flags: "-l mesh.scale=2..3"},
	{label: "mesh.scale.target=cpu:0.7", flags: "-l mesh.scale=1..3"},

	{label: "mesh.reload=SIGHUP", flags: "--secret pem"},
	{label: "mesh.update.errors=rollback"},
	{label: "mesh.rebalance=auto"},
	{label: "mesh.after=NAME-peer", peer: "-l mesh.idle=1s", flags: "-e SAMPLE_NEEDS=http://NAME-peer:8080/"},
	{label: "mesh.pre-start=true", flags: withShell},
	{label: "mesh.once=true", refused: "ends by itself"},
	{label: "mesh.fence=true"},
	{label: "mesh.history=1m"},
	{label: "mesh.vip=10.84.0.50"},
	{label: "mesh.ranges=10.85.0.0/24", refused: "cannot wake it"},
	{label: "mesh.stable-ip=true"},
	{label: "mesh.dns.ttl=30"},
	{label: "mesh.port.web=8080"},

	{label: "mesh.volume=anywhere", flags: withData},
	{label: "mesh.volume=shared", flags: withData + " --replicas 2"},
	{label: "mesh.volume.move=false", flags: withData},
	{label: "mesh.volume.rate=1MB", flags: withData},
	{label: "mesh.volume.keep=1h", flags: withData},
	{label: "mesh.backup=@daily", flags: withData},
	{label: "mesh.backup.keep=1d", flags: withBackup},
	{label: "mesh.backup.before=true", flags: withBackup},
	{label: "mesh.backup.mode=stop", flags: withBackup},
	{label: "mesh.backup.max-pause=1m", flags: withBackup},
	{label: "mesh.backup.may-shrink=true", flags: withBackup},

	{label: "mesh.egress=node1"},
	{label: "mesh.publish=ENTRY"},
	{label: "mesh.ingress=local", ways: "host local call"},
	{label: "mesh.ingress=prefer"},
	{label: "mesh.ingress=dsr"},
	{label: "mesh.primary=http://:8080/", refused: "no task runs"},
	{label: "mesh.lb=rr"},
	{label: "mesh.lb=leastconn"},
	{label: "mesh.lb=maglev"},
	{label: "mesh.protocol=8080/http"},
	{label: "mesh.lb.affinity=10m"},
	{label: "mesh.lb.affinity=10m", flags: "-l mesh.protocol=8080/http", ways: "call call", quick: true},
	{label: "mesh.lb.locality=node"},
	{label: "mesh.lb.eject=1/30s"},
	{label: "mesh.lb.eject.for=1m/5m"},
	{label: "mesh.lb.weight=node.hostname:node2=4,*=1"},

	{label: "mesh.allow.from=front:8080,outside"},
	{label: "mesh.allow.to=front", flags: "-e SAMPLE_NEEDS=http://front:8080/"},
	{label: "mesh.policy=deny", ways: "host port"},
	{label: "mesh.policy=audit"},

	{label: "mesh.schedule=@daily", flags: asJob, refused: "ends by itself"},
	{label: "mesh.schedule.timezone=UTC", flags: asJob, refused: "ends by itself"},
	{label: "mesh.schedule.concurrency=allow", flags: asJob, refused: "ends by itself"},
	{label: "mesh.schedule.missed=skip", flags: asJob, refused: "ends by itself"},
	{label: "mesh.schedule.history=1", flags: asJob, refused: "ends by itself"},
	{label: "mesh.timeout=1h", flags: asJob, refused: "ends by itself"},

	{label: "mesh.http.host=*.NAME.test", url: "http://any.NAME.test/request/"},
	{label: "mesh.http.path=/request"},
	{label: "mesh.http.match=exact", flags: "-l mesh.http.path=/request/x", url: "http://NAME.test/request/x"},
	{label: "mesh.http.strip=true", flags: "-l mesh.http.path=/api", url: "http://NAME.test/api/request/"},
	{label: "mesh.http.port=8080"},
	{label: "mesh.http.protocol=https", flags: withTLS + " -l mesh.http.task-verify=off"},
	{label: "mesh.http.protocol=h2c", flags: "-e SAMPLE_H2C=1"},
	{label: "mesh.http.task-ca=authority", flags: withTLS},
	{label: "mesh.http.task-name=other.pem.test", flags: withTLS + " -l mesh.http.task-ca=authority"},
	{label: "mesh.http.task-verify=off", flags: withTLS},
	{label: "mesh.http.tls=optional", url: secureURL, curl: "-k"},
	{label: "mesh.http.certificate=pem", flags: "-l mesh.http.tls=optional", url: secureURL, curl: "--cacert PEM"},
	{label: "mesh.http.dns=zone", flags: "-l mesh.http.tls=optional"},
	{label: "mesh.http.www=add", curl: "-L --post301 --post302"},
	{label: "mesh.http.auth=users", curl: "-u ann:sesame"},
	{label: "mesh.http.users=" + sesame, curl: "-u ann:sesame"},
	{label: "mesh.http.allow=CLIENT/32"},
	{label: "mesh.http.client-ca=authority", flags: "-l mesh.http.tls=on", url: secureURL, curl: "-k --cert PEM",
		want: "Tls-Client-Subject"},
	{label: "mesh.http.forward-auth=NAME-peer", peer: loginFlags, quick: true},
	{label: "mesh.http.forward-auth-headers=Content-Type", flags: "-l mesh.http.forward-auth=NAME-peer", peer: loginFlags,
		want: "text/plain"},
	{label: "mesh.http.auth-server=/healthz", peer: "-l mesh.http.forward-auth=NAME -l mesh.http.host=NAME-peer.test -l mesh.http.tls=off",
		url: "http://NAME-peer.test/request/"},
	{label: "mesh.http.publish=ENTRY"},
	{label: "mesh.http.block=true", want: "403 Forbidden"},
	{label: "mesh.http.max-body=1KB"},
	{label: "mesh.http.timeout=2s", flags: withCheck + " -e SAMPLE_WARMUP=3s"},
	{label: "mesh.http.rate=2/1s"},
	{label: "mesh.http.compress=on", curl: "--compressed -H Padding:" + strings.Repeat("x", 1500)},
	{label: "mesh.http.sticky=on", curl: "-b mesh-task=0123456789abcdef01234567", want: "Set-Cookie"},
	{label: "mesh.http.weight=5", peer: "-l mesh.idle=1s -l mesh.http.host=NAME.test -l mesh.http.tls=off -l mesh.http.weight=0"},
	{label: "mesh.http.health=/healthz", flags: "-e SAMPLE_WARMUP=1s"},
	{label: "mesh.http.health=/healthz", flags: "-l mesh.idle=7s", quick: true}, // longer than the time between two checks
	{label: "mesh.http.redirect=http://other.test", want: "Location: http://other.test/request/"},
	{label: "mesh.http.redirect-regex=^http://NAME.test/old/(.*)~http://NAME.test/request/$1~307",
		url: "http://NAME.test/old/x", curl: "-L"},
	{label: "mesh.http.rewrite=^/old/(.*)~/request/$1", url: "http://NAME.test/old/x"},
	{label: "mesh.http.add-prefix=/request", url: "http://NAME.test/x"},
	{label: "mesh.http.header.X-Frame-Options=DENY", want: "DENY"},
	{label: "mesh.http.request-header.X-Tenant=shop", want: "X-Tenant: shop"},
	{label: "mesh.http.remove-headers=Content-Type"},
	{label: "mesh.http.remove-request-headers=User-Agent"},

	{label: "mesh.privileged=true"},
	{label: "mesh.devices=/dev/null:/dev/spare:rw"},
	{label: "mesh.engine-socket=true", flags: "--mount type=bind,src=/var/run/docker.sock,dst=/docker.sock"},
	{label: "mesh.api=viewer", flags: "--mount type=bind,src=/var/run/docker.sock,dst=/docker.sock"},
	{label: "mesh.files=x"},
	{label: "mesh.role=primary"},
	{label: "mesh.role.check=x"},
	{label: "mesh.one-off=0x0"},

	{label: "mesh.compose=NAME"},
	{label: "mesh.container-name=NAME", flags: "--container-label mesh.compose=NAME"},
	{label: "mesh.expose=8080", flags: "--container-label mesh.compose=NAME"},
	{label: "mesh.eth0=ingress"},
	{label: "mesh.in-place=NODE:/srv/shop"},
	{label: "mesh.data-node=NODE"},
	{label: "mesh.image={}"},
	{label: "mesh.stopped=1"},
	{label: "mesh.restarted=1"},
}

// row returns the declaration of the label of a case, or nil.
func (k sleepCase) row() (found *label.Label) {
	key, _, _ := strings.Cut(k.label, "=")
	for _, l := range label.All() {
		if strings.HasPrefix(key+".", strings.TrimSuffix(l.Name, ".")+".") && (found == nil || len(l.Name) > len(found.Name)) {
			found = l
		}
	}
	return found
}

func TestEachLabelHasASleepCase(t *testing.T) {
	for _, l := range label.All() {
		ofServices := slices.Contains(l.On, label.OnService) || slices.Contains(l.On, label.OnTask)
		if ofServices && !slices.ContainsFunc(sleepCases, func(k sleepCase) bool { return k.row() == l }) {
			t.Errorf("sleepCases lacks the label %s", l.Name)
		}
	}
}

// TestSleepWithLabels checks that a service falls asleep whatever else its labels ask for, and that the client that wakes it gets the
// same response as from a service without mesh.idle.
func TestSleepWithLabels(t *testing.T) {
	long.Only(t)
	requireMachine(t)
	c := prepare(t, labname.Of("e2esleeplabels"))
	c.wrap("meshd")("node2", "--allow-privileged")
	c.up("--nodes", "2", "--managers", "1")
	c.loadSample()
	c.mustDocker("node1", "network", "create", "-d", "overlay", "--subnet", "10.84.0.0/23", "inner")
	c.create("front", "--network", "inner", "--constraint", "node.hostname==node1", image)
	c.typed("meshctl volume target set "+t.TempDir(), "meshctl volume target password", "meshctl swarm update --acme internal",
		"echo '"+sesame+"' | docker secret create users -",
		`echo '{"provider":"rfc2136","server":"127.0.0.1:53"}' | docker secret create zone -`)
	sleepWithLabels(c, sleepCases)
}

func sleepsWithSomeLabels(c *cluster) {
	sleepWithLabels(c, slices.DeleteFunc(slices.Clone(sleepCases), func(k sleepCase) bool { return !k.quick }))
}

// sleepWithLabels needs the network inner with the service front.
func sleepWithLabels(c *cluster, cases []sleepCase) {
	pem := c.selfSigned()
	node := c.mustDocker("node1", "node", "inspect", "--format", "{{.ID}}", "node2")
	c.running("node1", "front", 1)
	var group errgroup.Group
	group.SetLimit(16)
	for i, k := range cases {
		name := "label" + strconv.Itoa(i)
		fill := strings.NewReplacer("NAME", name, "PEM", pem, "BIN", c.bin, "NODE", node,
			"ENTRY", c.address("node1"), "CLIENT", c.addressesOf("client")[0])
		for _, text := range []*string{&k.label, &k.flags, &k.peer, &k.url, &k.curl} {
			*text = fill.Replace(*text)
		}
		group.Go(func() error {
			c.t.Run(k.row().Name, func(t *testing.T) { k.run(c.sub(t), name, strconv.Itoa(9000+i)) })
			return nil
		})
	}
	_ = group.Wait()
}

func (k sleepCase) run(c *cluster, name, port string) {
	common := strings.Fields("--network inner --constraint node.hostname==node2")
	if k.flags != asJob {
		common = append(common, "--update-monitor", "1ms")
	}
	if k.peer != "" {
		c.create(name+"-peer", slices.Concat(common, strings.Fields(k.peer), []string{image})...)
		defer c.docker("node1", "service", "rm", name+"-peer")
	}
	ways := strings.Fields(cmp.Or(k.ways, "host port call"))
	published := []string{"-p", port + ":8080"}
	if strings.HasPrefix(k.label, label.HTTP+".") {
		ways, published = []string{"host"}, nil
	}
	flag := "--label"
	if slices.Contains(k.row().On, label.OnTask) {
		flag = "--container-label"
	}
	args := slices.Concat(strings.Fields("service create -d -q --no-resolve-image --name "+name), common, published,
		[]string{"-l", "mesh.idle=1s", "-l", "mesh.http.host=" + name + ".test", "-l", "mesh.http.tls=off"},
		strings.Fields(k.flags), []string{flag, k.label, image})
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "~", " ")
	}
	created := c.docker("node1", args...)
	if k.refused != "" {
		c.refused(created, k.refused)
		return
	} else if created.code != 0 {
		c.t.Fatal(created)
	}
	defer c.docker("node1", "service", "rm", name)
	var first []string
	for _, way := range ways {
		if c.asleep(name); strings.Contains(k.peer, label.Idle) {
			c.asleep(name + "-peer")
		}
		first = append(first, k.request(c, way, name, port))
	}
	c.mustDocker("node1", "service", "update", "-d", "-q", "--no-resolve-image", "--label-rm", label.Idle, "--label-rm", label.Scale, name)
	for i, way := range ways {
		var awake string
		c.eventually("the service responds without "+label.Idle, func() error {
			if awake = k.request(c, way, name, port); !strings.Contains(awake, cmp.Or(k.want, " /request/")) {
				return fmt.Errorf("by %s: %s", way, awake)
			}
			return nil
		})
		if first[i] != awake {
			c.t.Errorf("with %s, the first client by %s got\n%s\nwant\n%s", k.label, way, first[i], awake)
		}
	}
}

// varying matches what differs between two responses of any service.
var varying = regexp.MustCompile(`(?i)date: .*|set-cookie: mesh-task=\w+`)

// request returns all that a client gets. It never repeats a request, and sends a POST from outside, which no proxy may repeat either.
func (k sleepCase) request(c *cluster, way, name, port string) string {
	curl, entry := strings.Fields("curl -sSi -m 60 -d body"), c.address("node1")
	var r result
	switch way {
	case "host":
		url := cmp.Or(k.url, "http://"+name+".test/request/")
		r = c.outside(slices.Concat(curl, strings.Fields(k.curl), []string{"--connect-to", "::" + entry + ":", url})...)
	case "port":
		r = c.outside(append(curl, "http://"+entry+":"+port+"/request/")...)
	case "local":
		r = c.outside(append(curl, "http://"+c.address("node2")+":"+port+"/request/")...)
	case "call":
		r = c.in(c.tasks("node1", "front")[0], "sample", "get", "-timeout", "60s", "http://"+name+":8080/request/")
	}
	return varying.ReplaceAllStringFunc(r.String(), func(header string) string { return header[:strings.Index(header, ":")] })
}

// selfSigned creates the secrets pem and authority, and returns a file with the first.
func (c *cluster) selfSigned() string {
	dir, names := c.t.TempDir(), "subjectAltName=DNS:*.pem.test"
	for i := range sleepCases {
		names += fmt.Sprintf(",DNS:label%d.test", i)
	}
	c.typed("cd " + dir + "; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext '" + names +
		"' -keyout key -out cert; cat cert key >pem; docker secret create pem pem; docker secret create authority cert")
	return filepath.Join(dir, "pem")
}
