package dashboard

import (
	"net/http"
	"strings"

	"github.com/chromedp/chromedp"

	"github.com/meshd/meshd/meshd/features/access/sso/ssotest"
	"github.com/meshd/meshd/test/support/labtest"
)

// testOneStack visits all pages as dan, a deployer of the stack office.
func testOneStack(s *scene, p *page) {
	s.meshctl("service", "create", "--detach", "--no-resolve-image", "--name", "office_desk", "--label", "com.docker.stack.namespace=office", "meshd/sample:latest")
	defer s.meshctl("service", "rm", "office_desk")
	p.do("use a laptop", chromedp.EmulateViewport(1280, 900))
	p.signOut()
	p.signIn("dan")
	p.see("dan (deployer)")
	p.do("forget earlier requests", chromedp.Evaluate[chromedp.Void]("performance.clearResourceTimings()"))
	for link := range strings.FieldsSeq("Overview Map Nodes node1 Routes Networks Volumes Secrets Configs Stacks office Deploys Logs Policy Services office_desk Traffic Logs Settings Network History Tasks") {
		p.click(link)
		p.drawn()
		p.wait("see "+link+" without other stacks", `() => !/Loading|shop_|blog_|Drain/.test(document.body.innerText)`)
		failed, err := chromedp.Run(p.ctx, chromedp.Evaluate[string](
			`performance.getEntriesByType("resource").filter(r => r.responseStatus >= 400).map(r => r.responseStatus + " " + r.name).join(", ")`))
		if failed != "" || err != nil {
			p.t.Fatalf("requests of the page %s fail: %s (%v)", link, failed, err)
		}
	}
	p.see("office_desk.1 running")
	p.clickPath("show the task", `//button[contains(., "office_desk.1")]`)
	p.ask("Open a shell", "executable file not found") // the engine's answer, since the image has no shell
	p.confirm("Close")
	p.ask("Restart", "--force office_desk")
	p.confirm("Restart")
	s.meshctl("access", "rm", "dan")
	p.awaitLogin()
}

// testSignOn logs in at an issuer, which has the same address for the browser and the manager.
func testSignOn(s *scene, p *page) {
	issuer := ssotest.Start(p.t)
	host := strings.TrimPrefix(issuer.URL, "http://")
	srv := &http.Server{Handler: issuer}
	defer srv.Close()
	go srv.Serve(labtest.NetnsOf(labName, "node1").Listen(p.t, host))
	s.meshctl("access", "trust", "oidc", "--issuer", issuer.URL, "--client-id", "meshd", "--group", "developers", "--role", "operator", "--stack", "shop")
	p.do("reload", chromedp.Reload())
	p.click("Sign in with " + host)
	waitFor(p.t, "ada is signed in", func() bool { return strings.Contains(p.text(), "ada@example.com") })
	p.click("shop_db")
	p.miss("Update image")
	p.ask("Restart", "--force shop_db")
	p.confirm("Restart")
}
