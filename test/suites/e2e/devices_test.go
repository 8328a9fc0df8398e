package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/meshd/meshd/test/support/repairs"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

// laptop is a machine behind NAT with Debian's wg-quick.
type laptop struct {
	*cluster
	pid, file string
}

func (c *cluster) laptop(number int) laptop {
	cmd := exec.Command("../../programs/laptop.sh", c.name, fmt.Sprint(number))
	cmd.Stderr = c.t.Output()
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	l := laptop{cluster: c, file: filepath.Join(c.t.TempDir(), "mesh.conf")}
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { in.Close(); cmd.Wait() })
	if _, err := fmt.Fscan(out, &l.pid); err != nil {
		c.t.Fatalf("no laptop: %v; run make tools", err)
	}
	return l
}

func (l laptop) command(line string) []string {
	return []string{"nsenter", "-t", l.pid, "-n", "-m", "-p", "sh", "-ec", "PATH=" + l.bin + ":$PATH; " + line}
}

func (l laptop) sh(line string) result { return l.run(l.t, "laptop", l.command(line)...) }

// join adds a device with a line that ends in its flags, and brings it up.
func (l laptop) join(line string) {
	l.t.Helper()
	l.typed(line + " > " + l.file)
	l.must(l.command("wg-quick up " + l.file + " >/run/log 2>&1 || { cat /run/log; exit 1; }")...)
}

func (l laptop) setting(name string) string {
	return strings.TrimSpace(l.must("sed", "-n", "s|/32||; s/^"+name+" = //p", l.file))
}

// gets waits until a command on the laptop prints a text.
func (l laptop) gets(want, line string) {
	l.t.Helper()
	l.eventually(line+" prints "+want, func() error {
		if r := l.sh(line); !strings.Contains(r.out+r.err, want) {
			return fmt.Errorf("got %v", r)
		}
		return nil
	})
}

const call, shopDB = "sample get -timeout 2s ", "db.shop.mesh.internal"

func TestDevices(t *testing.T) {
	requireMachine(t)
	c := up(t, labname.Of("e2edevices"), "--nodes", inLongRun("3", "2"), "--managers", "1")
	c.loadSample()
	repairs.Provoke(t, c.name)
	c.script("node2", "iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT; iptables -A INPUT -i lo -j ACCEPT")
	c.typed("docker network create -d overlay shared", deployDevices("shop"), deployDevices("bank"))
	for _, s := range []string{"shop_db", "shop_web", "bank_db", "bank_web"} {
		c.running("node1", s, 1)
	}
	c.script("node2", "iptables -P INPUT DROP")
	ann, server := c.laptop(1), c.laptop(2)
	ann.join("meshctl device add ann --stack shop --endpoint " + c.address("node2"))
	server.join("meshctl device add server --stack bank --inbound")
	for _, l := range []laptop{ann, server} {
		l.sh("sample serve >/dev/null 2>&1 &")
	}
	if info, _ := os.Stat(ann.file); info.Mode().Perm() != 0o600 {
		t.Errorf("the file with the private key has the mode %v", info.Mode())
	}

	ann.gets(ann.setting("Address"), call+"-field client "+shopDB+":8080")
	ann.gets("shop-db", call+"1."+shopDB+":8080")
	ann.gets("shop-web", "sample udp web.shop.mesh.internal:9000")
	ann.gets("shop-web", call+"shop.test")
	c.must(ann.command("sample transfer http://" + shopDB + ":8080")...)
	server.gets("bank-web", call+"bank.test")
	c.exits(0, "device ls", "node2", "ago", "bank (inbound)")
	c.exits(0, "net trace device/ann "+shopDB+":8080", "shop_db.1")
	c.exits(0, "net trace bank_db.1 server.device:8080", "device/server")
	c.prints(c.meshctl("node2", "net", "flows", "--all"), "device/ann:")
	c.prints(c.in(c.taskOf("bank_web", "node1"), "sample", "get", "server.device:8080"), server.setting("Address"))
	c.exits(0, "net check")
	reachesNothingElse(ann, server)

	c.typed("meshctl service update -q --label-add mesh.allow.from=web shop_db")
	ann.gets("refused", call+shopDB+":8080")
	c.typed("meshctl service update -q --label-add mesh.allow.from=device/ann:8080 shop_db")
	ann.gets("shop-db", call+shopDB+":8080")
	c.refused(ann.sh("sample udp "+shopDB+":9000"), "")
	if long.Run() {
		fileKeepsWorking(ann)
		devicesEnd(c)
	}

	db := c.taskOf("shop_db", "node1")
	sockets := fmt.Sprintf("nsenter -t %d -n ss -Htn state established dst %s | grep -q .", c.pid(db), ann.setting("Address"))
	ann.sh("sample get -timeout 1h " + shopDB + ":8080/slow?for=1h >/dev/null 2>&1 &")
	c.script("node1", "timeout 30 sh -c 'until "+sockets+"; do sleep 0.1; done'")
	alias := strings.TrimSpace(ann.sh("sample lookup " + shopDB).out)
	c.exits(0, "device rm ann", "in force")
	c.refused(ann.sh(call+alias+":8080"), "deadline")
	c.script("node1", "timeout 90 sh -c 'while "+sockets+"; do sleep 0.1; done'")
	c.exits(0, "device rm server", "in force")
	c.script("node2", "timeout 30 sh -c 'while { ip link; ss -Hlun; cat /proc/[0-9]*/comm; } | grep -E \"vpn|:51830\"; do sleep 0.5; done'")

	ann.sh("wg-quick down " + ann.file)
	ann.join("meshctl device add ann --network shared --endpoint " + c.address("node1") + ":5000")
	ann.gets("bank-web", call+"bank_web.shared.mesh.internal:8080")
}

// TestDeviceOfAUser follows one tunnel over a narrow path, and through the renewal of its user's credential.
func TestDeviceOfAUser(t *testing.T) {
	requireMachine(t)
	c := up(t, labname.Of("e2euserdev"), "--nodes", "1")
	c.loadSample()
	c.typed("docker network create -d overlay shared", deployDevices("shop"), "meshctl swarm update --api :2376")
	c.running("node1", "shop_db", 1)
	certs := c.t.TempDir()
	const addAnn = "meshctl access add ann --role deployer --stack shop --certs "
	c.typed(addAnn+certs+"/old --expires 1h", "meshctl device add first --stack shop --endpoint "+c.address("node1"))
	old := strings.TrimSpace(c.meshctl("node1", "access", "ls", "--format", "{{.ID}}").out)
	l := c.laptop(1)
	l.join(fmt.Sprintf("DOCKER_CERT_PATH=%s/old DOCKER_TLS_VERIFY=1 ip netns exec %s-client meshctl -H tcp://%s:2376 ",
		certs, c.name, c.address("node1")) + "device add laptop --stack shop")
	l.gets("shop-db", call+shopDB+":8080")

	// With segmentation offload, the router would see several packets as one large one.
	c.script("node1", "ethtool -K eth0 tx-udp-segmentation off")
	const transfer = "sample transfer -timeout %s http://" + shopDB + ":8080"
	for direction, match := range map[string]string{"download": "-o", "upload": "-i"} {
		rule := "FORWARD " + match + " home1 -m length --length 1401: -j DROP"
		c.typed("ip netns exec " + c.name + "-client iptables -I " + rule)
		if r := l.sh(fmt.Sprintf(transfer, "1m") + " && echo complete"); !strings.Contains(r.out, "complete") {
			t.Errorf("the %s fails on a path of 1,400 bytes: %v", direction, r)
		}
		c.typed("ip netns exec " + c.name + "-client iptables -D " + rule)
	}

	c.typed(addAnn + certs + "/new")
	c.exits(0, "access rm "+old, "Device laptop passed to credential")
	c.prints(c.meshctl("node1", "device", "ls", "--format", "{{if .User}}{{.Left}}{{end}}"), "months")
	c.prints(l.sh(call+shopDB+":8080"), "shop-db")
	alias := strings.TrimSpace(l.sh("sample lookup " + shopDB).out)
	c.exits(0, "access rm ann", "Removed device laptop")
	c.refused(l.sh(call+alias+":8080"), "deadline")
}

// TestKernelsWireGuard has the kernel's WireGuard at both ends. It is short, since it runs with an emulated processor.
func TestKernelsWireGuard(t *testing.T) {
	need.Kernel(t, need.WireGuard) // make test-long STEP=kernels has one
	requireMachine(t)
	c := up(t, labname.Of("e2ewg"), "--nodes", "1")
	for _, image := range []string{"sample", "apps/databases"} {
		c.must("meshctl", "lab", "load", "--name", c.name, "../../../build/"+image+".tar")
	}
	c.typed("docker network create -d overlay net", `docker service create -d --no-resolve-image --name db --network net -u postgres \
		-e PGDATA=/tmp/db --entrypoint sh apps/databases -ec 'initdb -N; echo host all all all trust >/tmp/db/pg_hba.conf; postgres -h "*"'`)
	c.service("web", 1, "--network=net", "-l", "mesh.http.host=shop.test", "-l", "mesh.http.tls=off", "-l", "mesh.http.publish=devices")
	l := c.laptop(1)
	l.join("meshctl device add ann --network net --endpoint " + c.address("node1"))
	l.gets("mesh", "ip link show type wireguard")
	c.script("node1", "! ls /run/wireguard/mesh-vpn*") // the socket of wireguard-go
	l.gets(l.setting("Address"), "psql -h db.net.mesh.internal -U postgres -c 'SELECT inet_client_addr()'")
	l.gets(l.setting("Address"), "HOME=/run chromium --headless --no-sandbox --no-proxy-server --disable-gpu --dump-dom http://shop.test")
	c.exits(0, "device rm ann", "in force")
	c.refused(l.sh(call+l.setting("DNS")), "deadline")
}

// spareAddress returns an address in the subnet of the nodes that no machine has.
func (c *cluster) spareAddress() string {
	return strings.TrimRight(c.address("node1"), "0123456789") + "100"
}

func deployDevices(stack string) string {
	return "STACK=" + stack + " meshctl stack deploy --detach --resolve-image never -c testdata/devices.yml " + stack
}

// reachesNothingElse lets a device of shop route into its tunnel what its file does not list.
func reachesNothingElse(ann, other laptop) {
	c, node := ann.cluster, ann.setting("DNS")
	bank := c.taskOf("bank_web", "node1")
	c.must(ann.command("wg set mesh peer " + ann.setting("PublicKey") + " allowed-ips 0.0.0.0/0")...)
	for _, target := range []string{
		strings.TrimSpace(other.sh("sample lookup web.bank.mesh.internal").out) + ":8080", c.addrOn(bank, "shared") + ":8080",
		other.setting("Address") + ":8080", node + ":7946", node + ":2377", c.address("node1") + ":2377",
	} {
		host, port, _ := strings.Cut(target, ":")
		r := ann.sh(fmt.Sprintf("ip route add %s dev mesh; timeout 5 bash -c ': </dev/tcp/%[1]s/%s' || echo $?; ip route del %[1]s dev mesh",
			host, port))
		if !strings.Contains(r.err, "refused") && !strings.Contains(r.err, "unreachable") {
			c.t.Errorf("%s is not refused: %v", target, r)
		}
	}
	c.refused(ann.sh("sample lookup web.bank.mesh.internal"), "no such host")
	c.refused(ann.sh("curl -fsS -H 'Host: bank.test' "+node), "404")
	c.refused(c.outside("curl", "-fsS", "-H", "Host: shop.test", c.address("node1")), "404")
	c.refused(c.on("node2", "curl", "-fsS", "-H", "Host: shop.test", node), "404")
	for _, l := range []laptop{ann, other} { // one is not inbound, and the other is not shop's
		c.refused(c.in(c.taskOf("shop_web", "node1"), "sample", "get", l.setting("Address")+":8080"), "refused")
	}
}

func fileKeepsWorking(ann laptop) {
	c := ann.cluster
	works := func() { c.t.Helper(); ann.gets("shop-db", call+shopDB+":8080") }
	c.typed("meshctl stack rm --detach=false shop", "docker network create -d overlay between", deployDevices("shop"))
	works()
	c.eventually("the keys of the nodes change", c.changeKeys)

	alias := strings.TrimSpace(ann.sh("sample lookup " + shopDB).out)
	ann.sh("sample get -timeout 1m " + shopDB + ":8080/slow?for=15s >/run/slow 2>&1 &")
	works()
	c.signal("node2", lab.Meshd, syscall.SIGTERM)
	c.prints(ann.sh(call+alias+":8080"), "shop-db")
	c.must("meshctl", "lab", "start", "--name", c.name, "node2")
	ann.gets("done", "cat /run/slow")

	c.typed("meshctl service update -d --label-add mesh.idle=2s shop_db")
	c.running("node1", "shop_db", 0)
	c.prints(ann.sh("sample get -timeout 1m "+shopDB+":8080/slow?for=25s"), "done") // it wakes, and stays awake
	c.running("node1", "shop_db", 0)
	c.typed("meshctl service update -d --label-rm mesh.idle shop_db")

	floating := c.spareAddress()
	c.typed("meshctl address create --constraint node.role==worker "+floating, "meshctl device entry "+floating)
	c.must(ann.command("wg set mesh peer " + ann.setting("PublicKey") + " endpoint " + floating + ":51830")...)
	works()
	c.typed("meshctl address move " + floating)
	works()
	holder := strings.Fields(c.meshctl("node1", "device", "ls", "--format", "{{.Node}}").out)[0]
	c.must("meshctl", "lab", "kill", "--name", c.name, holder)
	works()
	c.must("meshctl", "lab", "start", "--name", c.name, holder)
	c.eventually("all nodes are ready", func() error { return readyNodes(c, "node1", 3) })
}

func devicesEnd(c *cluster) {
	phone, certs := c.laptop(3), filepath.Join(c.t.TempDir(), "certs")
	floating := strings.TrimSpace(c.meshctl("node1", "address", "ls", "-q").out)
	c.typed("meshctl swarm update --api :2376", "meshctl access add bob --role deployer --stack shop --expires 1h --certs "+certs)
	bob := fmt.Sprintf("DOCKER_CERT_PATH=%s DOCKER_TLS_VERIFY=1 ip netns exec %s-client meshctl -H tcp://%s:2376 ",
		certs, c.name, c.address("node1"))
	phone.join(bob + "device add phone --stack shop --expires 10s --endpoint " + floating)
	phone.gets("shop-db", call+shopDB+":8080")
	phone.gets("deadline", call+shopDB+":8080")
	c.typed(bob + "device renew phone")
	c.exits(0, "device ls", "bob", "minutes")
	phone.gets("shop-db", call+shopDB+":8080")
	c.exits(0, "access rm bob", "Removed device phone")
	c.refused(phone.sh(call+shopDB+":8080"), "deadline")
}
