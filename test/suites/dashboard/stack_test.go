package dashboard

import (
	"github.com/chromedp/chromedp"

	"github.com/meshd/meshd/test/support/long"
)

// testStack follows a stack through a deploy and its rollback. It needs the page of the admin ann.
func testStack(s *scene, p *page) {
	p.open("stacks/blog")
	p.see("blog_db running")
	p.match(".facts", "^ ?running")
	p.click("blog_db")
	p.click("Settings")
	p.see(`DB_PASSWORD: "(hidden)"`)

	p.t.Setenv("BLOG_PORT", "6543")
	s.deploy("blog")
	p.open("stacks/blog/deploys")
	p.match("ins", "mesh.allow.from: migrate:6543")
	p.ask("Return to 1", "meshctl stack rollback blog 1")
	p.match("dialog ins", "migrate:5432")
	p.confirm("Roll back")
	p.see("Deploy 3", "by ann · rollback to 1")
	p.click("Policy")
	p.see("blog_db · in force", "blog_migrate:5432")

	p.click("Logs")
	p.see("migrate.1 Migrated (all)", "db.1 posts: end")
	p.fill("Text in the logs", "migrated (")
	p.click("Find")
	p.miss("posts:")
	p.see("Migrated (all)")
	p.miss("posts:")
}

func testBackups(s *scene, p *page) {
	long.Only(p.t)
	p.open("stacks/blog/volumes")
	p.click("blog_data")
	p.see("the cluster has no backup target")
	s.meshctl("volume", "target", "set", s.backups)
	s.meshctl("volume", "target", "password")
	s.meshctl("service", "exec", "blog_db", "touch", "/data/first")
	p.ask("Back up now", "meshctl volume backup --node node1 blog_data")
	p.confirm("Back up")
	p.see("backup finished")
	s.meshctl("service", "exec", "blog_db", "touch", "/data/second")

	p.ask("Restore", "Service blog_db stops on node node1")
	p.fill("Type blog_data", "blog_dat")
	p.match("dialog button:disabled", "Replace the data")
	p.press("a")
	p.confirm("Replace the data")
	p.see("restore finished", "The former data stays in volume")
	s.meshctl("service", "exec", "blog_db", "sh", "-c", "test -e /data/first -a ! -e /data/second")
}

func testPhone(p *page) {
	p.do("use a phone", chromedp.EmulateViewport(360, 740))
	for path, text := range map[string]string{
		"volumes": "shop_archive node1 available none", "volumes/blog_data": "Backups", "nodes": "node3",
		"stacks/blog/deploys": "Deploy 1", "stacks/blog/logs": "Migrated", "stacks/blog/policy": "in force",
	} {
		p.open(path)
		p.see(text)
		p.wait("see that "+path+" fits", `() => document.documentElement.scrollWidth <= 360`)
	}
}
