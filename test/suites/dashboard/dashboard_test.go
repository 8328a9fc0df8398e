package dashboard

import (
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/prometheus/procfs"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

// TestDashboard runs all subtests against one cluster. Those that cause failures come last.
func TestDashboard(t *testing.T) {
	need.Lab(t)
	need.Full(t)
	s := newScene(t)
	chromium := startChromium(t)
	p := newPage(t, chromium, s.dashboard())
	for _, part := range []struct {
		name string
		test func(*scene, *page)
	}{
		{"reasons", testReasons}, {"pages", testPages}, {"markup", testMarkup}, {"shell", testShell}, {"crash", testCrash},
		{"settings", testSettings}, {"usage", testUsage}, {"pictures", takePictures}, {"actions", testActions}, {"primary", testPrimary},
	} {
		t.Run(part.name, func(t *testing.T) { part.test(s, p.sub(t)) })
	}
	t.Run("team", func(t *testing.T) {
		p := newPage(t, chromium, s.team())
		testTeam(p)
		t.Run("stack", func(t *testing.T) { testStack(s, p.sub(t)) })
		t.Run("backups", func(t *testing.T) { testBackups(s, p.sub(t)) })
		t.Run("phone", func(t *testing.T) { testPhone(p.sub(t)) })
		t.Run("roles", func(t *testing.T) {
			testOneStack(s, p.sub(t))
			testSignOn(s, p.sub(t))
		})
	})
	t.Run("a manager restarts", func(t *testing.T) { testLostConnection(s, p.sub(t)) })
	t.Run("a link breaks", func(t *testing.T) { testLinkBreaks(s, p.sub(t)) })
	t.Run("a node fails", func(t *testing.T) { testNodeFails(s, p.sub(t)) })
}

// testReasons checks that a new user finds out on the first page why services do not start, and what to do.
func testReasons(s *scene, p *page) {
	for _, texts := range [][]string{
		{"office_wiki", "no node can run the task", "node.labels.disk==ssd", "docker node update --label-add disk=ssd"},
		{"office_crm", "the image 127.0.0.1:5000/shop:2 does not exist", "docker service update --image"},
		{"office_mail", "port 9000/tcp is in use on node", "publish another port"},
		{"office_chat", "its health check fails", "docker service logs office_chat"},
		{"office_search", "needs more memory than the service's limit of 8MiB", "docker service update --limit-memory 16M office_search"},
	} {
		p.see(texts...)
	}
	if !wantPictures { // these services would keep the machine busy with new containers
		s.meshctl("service", "rm", "office_search", "office_mail")
	}
}

func testPages(_ *scene, p *page) {
	browse(p.t)
	p.click("Services")
	p.see("shop_web running 3 of 3 shop.example.com, 8080", "office_crm down 0 of 1")
	p.click("shop_web")
	p.see("shop_web.1 running", "shop_web.3 running", "published at shop.example.com, 8080")
	p.click("Traffic")
	p.match("tr", `shop\.example\.com/? [<\d. ]+ requests/s`)
	p.click("Settings")
	p.see("meshd/sample:latest", "shop_front")
	p.click("Network")
	p.see("Addresses of the tasks shop_web.1 10.")
	// The page asks the nodes only once, and a node may be behind while failing tasks are replaced.
	p.wait("see that node3 has all tasks", `text => {
		if (document.body.innerText.replace(/\s+/g, " ").includes(text)) return true
		Array.from(document.querySelectorAll("button")).find(b => b.textContent === "Check again")?.click()
		return false
	}`, "node3 all tasks, as it should")
	p.click("History")
	p.match(".changes li", `was created \d+ (s|min)`)

	p.click("Map")
	p.match(".drawing .stack", "^shop$")
	p.match(".drawing .box", "orders 1/1")
	seeTraffic(p)
	p.click("Table")
	p.see("shop_orders shop_api", "requests by host name shop_web")

	p.click("Routes")
	p.match("tr", `shop\.example\.com/? shop_web 3 of 3 healthy issued \d{4}-\d\d-\d\d`)
	p.click("Volumes")
	p.see("shop_archive node1 available shop_reports")
	p.click("Measure sizes")
	p.see("shop_reports 0 B")

	p.click("Nodes")
	p.see("node1 ready leader", "node3 ready worker")
	p.click("node2")
	p.see("Reserved memory", "Docker Engine", "shop_")
	p.click("Stacks")
	p.click("shop")
	p.see("shop_web", "shop_front")
	p.click("Networks")
	p.click("shop_front")
	p.see("shop_web", "overlay")
	p.click("Secrets")
	p.see("shop_password", "shop_api")
	p.click("Configs")
	p.see("shop_theme", "shop_web")
	p.miss("hidden value")

	p.wait("see the focus on the title, for screen readers", `() => document.activeElement.tagName === "H1"`)
	p.press("/")
	p.press("shop_d")
	p.see("shop_db")
	p.press("\r")
	p.see("shop_db.1 running")
}

// seeTraffic waits until the map has numbers for requests by host name, and for connections between services.
func seeTraffic(p *page) {
	p.match(".drawing .origin", "outside: HTTP")
	p.match(".drawing svg.traffic", `([\d.]*[1-9]\d* req/s.*){3}`) // by host name, and between services
}

// testCrash checks that the last lines of a program are shown with its problem, and that the crash does not hide an invalid label.
func testCrash(s *scene, p *page) {
	const line = `unknown command "<b>migrate</b>"` // on standard error
	s.meshctl("service", "create", "--detach", "--no-resolve-image", "--name", "crash", "--restart-condition", "none",
		"--label", "mesh.dns.ttl=soon", "meshd/sample:latest", "sample", "<b>migrate</b>")
	defer s.meshctl("service", "rm", "crash")
	p.open("")
	p.see("Service crash has 0 of 1 tasks: the program exits with code 1", line)
	p.click("crash")
	p.see("crash.1 failed", line, "mesh.dns.ttl", "has an invalid value")
	p.click("Logs")
	p.wait("see standard error in the color of other text", `() => {
		const text = document.querySelector(".log .stderr > span:last-child")
		return text !== null && getComputedStyle(text).color === getComputedStyle(document.body).color
	}`)
}

// testSettings checks that the settings of services are valid stack files.
func testSettings(s *scene, p *page) {
	for name, want := range map[string]string{
		"shop_web": "mesh.http.host: shop.example.com", "shop_api": "source: shop_password", "shop_reports": "name: shop_archive", "office_chat": "interval: 1s",
	} {
		p.open("services?find=" + name)
		p.click(name)
		p.click("Settings")
		p.see(want)
		p.miss("hidden value")
		file, err := chromedp.Run(p.ctx, chromedp.Evaluate[string](`document.querySelector('[aria-label="Stack file"]').innerText`))
		if err != nil {
			p.t.Fatal(err)
		}
		cmd := s.command("stack", "config", "--compose-file", "-")
		cmd.Stdin = strings.NewReader(file)
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			p.t.Errorf("want a stack file with %q, got:\n%s\nstack config: %v\n%s", want, file, err, out)
		}
	}
	s.meshctl("service", "rm", "office_chat") // it restarts all the time
}

// figures matches the processor and the memory in a row.
const figures = `[\d.]+ % [1-9][\d.]* [KM]iB`

func testUsage(_ *scene, p *page) {
	p.open("services")
	p.match("tr", `shop_api .*`+figures)
	p.match("tr", `office_wiki .* – –`)
	p.click("shop_api")
	p.match(".slot", `shop_api\.2 running node\d `+figures)
	p.clickPath("show the task", `//button[contains(., "shop_api.2")]`)
	p.wait("see two graphs of the service, and two of the task", `() => document.querySelectorAll('.charts path[d^="M"]').length === 4`)
}

// Names, labels and logs are user input, and must be rendered as plain text.
func testMarkup(_ *scene, p *page) {
	const line = "<img src=x onerror=alert(1)> &amp; text"
	p.open("services")
	p.click("shop_console")
	p.see("shop_console.1 running")
	p.click("Logs")
	p.see(line)
	p.click("Settings")
	p.see(line)
	p.open("services")
	p.click("shop_web")
	p.click("Settings")
	p.see("<b>the</b> & shop")
}

func testShell(_ *scene, p *page) {
	p.open("services")
	p.click("shop_console")
	p.clickPath("show the task", `//button[contains(., "shop_console.1")]`)
	p.ask("Open a shell", "Connected")
	p.press("echo $((6*7))$TERM; exit 3\r")
	p.see("42xterm-256color", "The shell exited with code 3")
	p.confirm("Close")

	// Closing the window ends what runs there.
	p.ask("Open a shell", "Connected")
	p.press("sleep 4242.4242\r")
	waitFor(p.t, "the command runs", func() bool { return runs("sleep", "4242.4242") })
	p.confirm("Close")
	waitFor(p.t, "the command has ended", func() bool { return !runs("sleep", "4242.4242") })
}

// runs reports whether a process on this machine has these arguments.
func runs(args ...string) bool {
	all, _ := procfs.AllProcs()
	return slices.ContainsFunc(all, func(p procfs.Proc) bool {
		has, err := p.CmdLine()
		return err == nil && slices.Equal(has, args)
	})
}

func waitFor(t *testing.T, what string, done func() bool) {
	t.Helper()
	eventually.Within(patience).Every(50*time.Millisecond).True(t, what, done)
}

func testActions(s *scene, p *page) {
	p.open("services")
	p.click("office_wiki")
	p.ask("Silence", "--for 2h")
	p.confirm("Silence")
	p.see("Silenced until")
	p.ask("End silence", "meshctl problem unsilence")
	p.confirm("End silence")
	p.miss("Silenced until")

	p.open("services")
	p.click("shop_db")
	p.ask("Scale", "docker service scale shop_db=1")
	p.fill("Number of tasks", "2")
	p.see("1 more task will start", "docker service scale shop_db=2")
	p.confirm("Scale")
	p.see("2 of 2 tasks")

	p.ask("Restart", "docker service update --force shop_db")
	p.confirm("Restart")
	p.see("shop_db is being restarted") // the notice may disappear before the rollout ends
	s.waitForRollout(p.t, "shop_db")
	p.see("2 of 2 tasks")

	p.ask("Update image", "docker service update --image meshd/sample:latest shop_db")
	p.fill("Image", "meshd/sample:2")
	p.see("docker service update --image meshd/sample:2 shop_db")
	p.confirm("Update")
	p.see("2 of 2 tasks · meshd/sample:2")
	s.waitForRollout(p.t, "shop_db")

	p.ask("Roll back", "docker service rollback shop_db")
	p.match("dialog del", "image: meshd/sample:2")
	p.match("dialog ins", "image: meshd/sample:latest")
	p.confirm("Roll back")
	p.see("2 of 2 tasks · meshd/sample:latest")
	s.waitForRollout(p.t, "shop_db")

	s.meshctl("service", "update", "--detach", "--no-resolve-image", "--update-delay", "1h", "--image", "meshd/sample:2", "shop_db")
	p.see("Update in progress 1 of 2 tasks")
	p.ask("Stop update", "1 of 2 tasks already run the new version")
	p.confirm("Stop and roll back")
	p.miss("Update in progress")
	p.see("2 of 2 tasks · meshd/sample:latest")
	s.waitForRollout(p.t, "shop_db")

	p.open("nodes")
	p.click("node2")
	p.ask("Drain", "docker node update --availability drain node2")
	p.confirm("Drain")
	p.match(".facts", "drained")
	p.see("No task runs here")
	p.ask("Activate", "docker node update --availability active node2")
	p.confirm("Activate")
	p.miss("Activate")
}

func testTeam(p *page) {
	p.see("Sign in")
	p.fill("Name", "vic")
	p.fill("Password", "wrong password")
	p.click("Sign in")
	p.see("The name or the password is wrong")
	p.fill("Password", password)
	p.click("Sign in")
	p.see("vic (read only)", "office_wiki")
	p.miss("Silence")
	p.open("services")
	p.click("shop_web")
	p.see("shop_web.1 running")
	p.match(".slot", figures)
	p.miss("Restart")
	p.click("Settings")
	p.see("meshd/sample:latest")
	p.open("routes")
	p.match("tr", `shop\.example\.com/? shop_web`)
	p.open("volumes")
	p.see("shop_archive node1")
	p.miss("Measure sizes")
	p.click("shop_archive")
	p.see("node1 available", "Recent operations None")
	p.miss("Back up")
	p.open("stacks/blog/deploys")
	p.see("Deploy 1", "Changed: blog_db")
	p.miss("Roll back")
	p.open("configs")
	p.see("shop_theme")
	p.signOut()
	p.signIn("ann")
	p.open("services")
	p.click("shop_web")
	p.see("Restart")
}

// testLostConnection checks that the page says when it is out of date, and recovers by itself.
func testLostConnection(s *scene, p *page) {
	p.open("")
	if err := s.lab.Signal(p.t.Context(), "node1", lab.Meshd, syscall.SIGKILL); err != nil {
		p.t.Fatal(err)
	}
	p.see("Connection lost")
	if err := s.lab.Start(p.t.Context(), "node1"); err != nil {
		p.t.Fatal(err)
	}
	p.miss("Connection lost")
	p.see("3 of 3 nodes ready")
}

func testLinkBreaks(s *scene, p *page) {
	nft := func(command string) {
		if err := s.lab.Exec("node3", exec.Command("nft", command)); err != nil {
			p.t.Fatal(err)
		}
	}
	p.open("nodes")
	p.click("node2")
	p.match("tr", `node3 ok encrypted [\d.]+ ms 0 % 1500`)
	// A virtual cable would pass a batch of datagrams as one long packet, and the rule would drop the small ones with it.
	for _, node := range []string{"node1", "node2"} {
		if err := s.lab.Exec(node, exec.Command("ethtool", "-K", "eth0", "tx-udp-segmentation", "off")); err != nil {
			p.t.Fatal(err)
		}
	}
	nft("table inet narrow { chain in { type filter hook input priority 0; udp dport 51820-51821 meta length > 1400 drop; }; }")
	defer nft("delete table inet narrow")
	eventually.Within(2*time.Minute).Every(time.Second).True(p.t, "the page explains the link", func() bool {
		return strings.Contains(p.text(), "node2 -> node3: through WireGuard, small packets arrive")
	})
	p.match(".failed", "set the MTU")
	// WireGuard pads packets to multiples of 16 bytes, so this is the largest one that passes.
	p.match("table[aria-label^=Paths] tbody tr:first-child:has(.mark.error)", `node3 broken \w+ [\d.]+ ms 0 % 1388`)
}

func testNodeFails(s *scene, p *page) {
	p.open("nodes")
	p.click("node3")
	p.see("ready", "shop_")
	if err := s.lab.Kill(p.t.Context(), "node3"); err != nil {
		p.t.Fatal(err)
	}
	p.see("node3 is down", "systemctl status meshd")
	p.open("")
	p.see("2 of 3 nodes ready", "node3 is down")
	p.open("services")
	p.see("shop_web running 3 of 3") // elsewhere
	p.open("stacks/shop/logs")
	p.match(".caution", "node3")
}

func testPrimary(s *scene, p *page) {
	s.meshctl("service", "create", "-d", "--no-resolve-image", "--name", "elected", "--replicas", "2", "-p", "8088:8080",
		"-l", "mesh.primary=http://:8080/healthz", "meshd/sample")
	defer s.meshctl("service", "rm", "elected")
	p.open("services")
	p.click("elected")
	p.see("running (primary)", "running (replica)")
}
