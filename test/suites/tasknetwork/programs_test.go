package tasknetwork

import (
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/need"
)

const homeServer = `
services:
  web:
    image: meshd/sample
    restart: always
    ports: ["8080:8080"]
  turn:
    image: localhost/network
    restart: always
    init: true
    command: turnserver -n --log-file stdout --no-cli --no-tls --no-dtls --lt-cred-mech --user ann:secret --realm test
      --external-ip %s --min-port 50000 --max-port 50049
    ports: ["3478:3478/udp", "50000-50049:50000-50049/udp"]
  vpn:
    image: localhost/network
    restart: always
    init: true
    command: sh -c 'mkdir -p /dev/net && mknod /dev/net/tun c 10 200 && wg-quick up /etc/wg0.conf && exec sleep infinity'
    cap_add: [NET_ADMIN]
    sysctls: [net.ipv4.ip_forward=1]
    volumes: ["./wg0.conf:/etc/wg0.conf:ro"]
    ports: ["51900:51900/udp"]
`

const vpnServer = `[Interface]
PrivateKey = %s
Address = 10.8.0.1/24
ListenPort = 51900
PostUp = iptables -t nat -A POSTROUTING -s 10.8.0.0/24 -o eth0 -j MASQUERADE
[Peer]
PublicKey = %s
AllowedIPs = 10.8.0.2/32
`

const jail = `[web]
enabled = true
backend = polling
filter =
failregex = login failed from <HOST>
datepattern = {NONE}
logpath = %s/web.log
maxretry = 3
port = 8080
chain = DOCKER-USER
banaction = iptables-multiport
`

// Real programs keep working with their configurations, and the take-over says what will not.
func TestTakeOver(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	node := s.nodes[0]
	labtest.Must(t, s.Load(t.Context(), need.Tool(t, "network/image.tar")))
	node.sh(t, "ip address add 2001:db8::1/128 dev lo; ip address add 192.0.2.99/32 dev lo")
	s.save("home/compose.yaml", fmt.Sprintf(homeServer, node.addrs[0]))
	checks := map[string]func() error{"WireGuard": s.startVPNClient(), "coturn": s.startTURNPeer(), "fail2ban": s.startFail2ban()}
	checkAll := func(under string) {
		for program, check := range checks {
			eventually.Within(time.Minute).Every(time.Second).NoError(t, program+" under "+under, check)
		}
	}
	s.compose("-f", "home/compose.yaml", "up", "--detach")
	checkAll("Docker Compose")

	const rule = "DOCKER-USER -d 172.18.0.9/32 -p tcp -m tcp --dport 8080 -j DROP"
	node.sh(t, "iptables -w -I "+rule)
	takeOver := []string{"compose", "-f", "home/compose.yaml", "up", "--take-over"}
	if out, err := s.tryMeshctl(takeOver...); err == nil || !strings.Contains(out, rule) || strings.Contains(out, "f2b") {
		t.Fatalf("want an error that names only the rule for a container's address, got %v: %s", err, out)
	}
	s.container(0, "com.docker.compose.oneoff=False", "com.docker.compose.service=web") // it still runs
	out := s.meshctl(append(takeOver, "--ignore-firewall-rules")...)
	if !strings.Contains(out, rule) || !strings.Contains(out, "service turn listens for 3478/udp") {
		t.Errorf("want warnings about the rule and about IPv6, got: %s", out)
	}
	checkAll("meshd")
	eventually.Within(3*time.Minute).Every(2*time.Second).True(t, "a problem that names the rule", func() bool {
		out, _ := s.tryMeshctl("problem", "ls", "--format", "json")
		return strings.Contains(out, rule)
	})
}

// start runs a program in a network namespace until the test ends.
func (h host) start(t testing.TB, argv ...string) {
	cmd := exec.Command(argv[0], argv[1:]...)
	labtest.Must(t, h.do(cmd.Start))
	t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		cmd.Wait()
	})
}

func newKeys(t testing.TB) (private, public string) {
	key, err := ecdh.X25519().GenerateKey(rand.Reader)
	labtest.Must(t, err)
	return base64.StdEncoding.EncodeToString(key.Bytes()), base64.StdEncoding.EncodeToString(key.PublicKey().Bytes())
}

// startVPNClient returns a check that the client reaches a server through the VPN.
func (s *site) startVPNClient() func() error {
	serverKey, serverPublic := newKeys(s.t)
	clientKey, clientPublic := newKeys(s.t)
	s.save("home/wg0.conf", fmt.Sprintf(vpnServer, serverKey, clientPublic))
	s.save("client.key", clientKey)
	tools, device := need.Tool(s.t, "network/root/usr/bin"), fmt.Sprint("wg", os.Getpid())
	s.client.start(s.t, tools+"/wireguard-go", "--foreground", device)
	s.client.sh(s.t, fmt.Sprintf(`for _ in $(seq 300); do %[1]s/wg set %[2]s private-key %[3]s/client.key 2>/dev/null && break; sleep 0.1; done
		%[1]s/wg set %[2]s peer %[4]s endpoint %[5]s:51900 allowed-ips 192.0.2.99/32
		ip address add 10.8.0.2/24 dev %[2]s; ip link set %[2]s up; ip route add 192.0.2.99 dev %[2]s`,
		tools, device, s.dir, serverPublic, s.nodes[0].addrs[0]))
	server := netip.AddrPortFrom(netip.MustParseAddr("192.0.2.99"), echoPort)
	serveEcho(s.t, s.nodes[0], "4", server)
	return func() error {
		return call{size: 100_000, response: 100_000}.run(s.client, 0, server, 5*time.Second).err()
	}
}

func (o outcome) err() error {
	if o.failure != "" {
		return errors.New(o.failure)
	}
	return nil
}

// startTURNPeer returns a check that a client exchanges messages with a peer through the relay.
func (s *site) startTURNPeer() func() error {
	root, peer := need.Tool(s.t, "network/root"), s.client.addrs[0].String()
	s.client.start(s.t, "chroot", root, "turnutils_peer", "-L", peer)
	return func() error {
		out := s.client.sh(s.t, fmt.Sprintf("timeout 30 chroot %s turnutils_uclient -u ann -w secret -n 10 -c -e %s %s || true",
			root, peer, s.nodes[0].addrs[0]))
		if !strings.Contains(out, "Total lost packets 0") || !strings.Contains(out, "tot_recv_msgs=10") {
			return errors.New(out)
		}
		return nil
	}
}

// startFail2ban returns a check that failed logins close the port for the client, and that it opens when the ban ends.
func (s *site) startFail2ban() func() error {
	files, node, client := need.Tool(s.t, "network/fail2ban"), s.nodes[0], s.client.addrs[0].String()
	s.client.sh(s.t, fmt.Sprintf("cp -r %s/etc/fail2ban %s; rm -r %[2]s/fail2ban/jail.d", files, s.dir))
	s.save("web.log", "")
	s.save("fail2ban/jail.local", fmt.Sprintf(jail, s.dir))
	s.save("fail2ban/fail2ban.local", fmt.Sprintf("[DEFAULT]\ndbfile = None\nlogtarget = %[1]s/fail2ban.log\n"+
		"socket = %[1]s/fail2ban.sock\npidfile = %[1]s/fail2ban.pid\n", s.dir))
	command := func(program string, args ...string) []string {
		return append([]string{
			"env", "PYTHONPATH=" + files + "/usr/lib/python3/dist-packages", "PYTHONDONTWRITEBYTECODE=1", "/usr/bin/python3",
			files + "/usr/bin/fail2ban-" + program, "-c", s.dir + "/fail2ban",
		}, args...)
	}
	node.start(s.t, command("server", "-f", "start")...)
	connects := func() error {
		conn, err := call{}.dial(s.client, 0, netip.AddrPortFrom(node.addrs[0], 8080), time.Second)
		if err == nil {
			conn.Close()
		}
		return err
	}
	attempts := 0
	return func() error {
		if err := connects(); err != nil {
			return err
		}
		eventually.Within(time.Minute).Every(time.Second).True(s.t, "a ban", func() bool {
			attempts++
			node.sh(s.t, fmt.Sprintf("echo '%d: login failed from %s' >>%s/web.log", attempts, client, s.dir))
			return errors.Is(connects(), syscall.ECONNREFUSED)
		})
		node.sh(s.t, strings.Join(command("client", "reload", "--restart", "--unban", "web"), " "))
		return connects()
	}
}
