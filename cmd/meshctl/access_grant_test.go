package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/meshd/access"
)

// asDeployerOf runs the commands in fn as a deployer of a stack.
func (s shop) asDeployerOf(stack string, fn func()) {
	s.t.Setenv(client.EnvOverrideHost, "unix://"+s.As(access.User{Name: "ci", Role: access.Deployer, Stacks: []string{stack}}).Socket)
	fn()
	s.t.Setenv(client.EnvOverrideHost, "unix://"+s.Socket)
}

func TestAccessGrant(t *testing.T) {
	s := upgradedShop(t)
	s.wantOf(0, "network create -d overlay shared")
	s.wantOf(0, "service create -d --name old --label mesh.http.host=www.old.example nginx")
	const all = " --host *.Shop.example --port 8000-8010 --network shared --path /srv/shop/ --image acme/*"
	s.wantOf(0, "access grant shop --max-replicas 3"+all, "*.shop.example", "8000-8010/tcp", "shared", "acme/*")
	s.wantOf(0, "access grant blog --port 443 --max-memory 1G", "host names of all stacks", "1GiB", "no stack blog yet")
	unchanged := s.frozen()
	for args, text := range map[string]string{
		"blog --host a.shop.example": "stack shop", "blog --host *.old.example": "service old", "blog --port 8010": "stack shop",
		"blog --path /srv/shop/a:ro": "symbolic link", "blog --path /srv": "symbolic link", "blog --path /var": "control of the node",
		"blog --path data": "absolute", "blog --port 0": "not a port", "blog --network host": "no network", "blog --image a:1": "without a tag",
		"blog --max-memory 512": "2G", "blog --rm --port 1": "no grant", "blog --rm": "name a stack", "--port 1": "name a stack",
	} {
		s.wantOf(1, "access grant "+args, text)
	}
	s.asDeployerOf("shop", func() {
		s.wantOf(0, "access grant", "/srv/shop", "!blog")
		s.wantOf(1, "access grant shop --port 22", "role admin")
		s.wantOf(1, "service create -d --name old_api --label com.docker.stack.namespace=shop nginx", "must begin with shop_")
		s.saveFiles("stack.yaml", "services: {a: {image: pg, deploy: {replicas: 2}}, b: {image: pg, deploy: {replicas: 2}}}")
		s.want(1, "deploy", "meshctl access grant shop --max-replicas 4")
		unchanged()
		s.saveFiles("stack.yaml", "services: {a: {image: pg, networks: [shared], volumes: ['/srv/shop:/a']}}\nnetworks: {shared: {external: true}}")
		s.want(0, "deploy")
	})
	s.wantOf(0, "access grant shop --rm"+all, "shop_a keeps running")
	s.asDeployerOf("shop", func() { s.wantOf(1, "service update -d --image nginx shop_a", "--path /srv/shop") })
	s.wantOf(0, "access grant shop --max-replicas 0", "!no stack")
	s.wantOf(0, "access grant", "blog", "!shop")
}

func TestExamplesNeedOnlyHostsAndPorts(t *testing.T) {
	examples, _ := filepath.Abs("../../examples")
	s := upgradedShop(t)
	t.Setenv("ETCD_IMAGE", "etcd")
	os.CopyFS(".", os.DirFS(examples))
	text, _ := os.ReadFile("guestbook/compose.yaml")
	s.saveFiles("guestbook/stack.yaml", strings.Replace(string(text), "build: .", "image: python", 1), "key", "sesame")
	s.wantOf(0, "access grant voting --port 5000-5001 --host *.voting.internal")
	s.wantOf(0, "access grant guestbook --host guestbook.internal")
	for _, name := range []string{"etcd", "guestbook", "postgres", "redis", "voting"} {
		external := "--label com.docker.stack.namespace=" + name + " " + name
		s.wantOf(0, "network create -d overlay "+external)
		s.wantOf(0, "secret create "+external+"-password key")
		s.asDeployerOf(name, func() {
			s.wantOf(0, "stack deploy --detach -c "+name+"/stack.yaml "+name)
			s.wantOf(0, "stack deploy --detach -c "+name+"/stack.yaml "+name) // with newer images
		})
	}
	s.saveFiles("compose.yaml", `name: shop
networks: {default: {ipam: {config: [{subnet: 172.28.0.0/16}]}}}
services:
  db: {image: pg, scale: 0, shm_size: 64m, domainname: a.example, volumes: [./data:/data, "./key:/key:ro", /tmp], ulimits: {nofile: 999}}
  web: {image: pg, scale: 0, hostname: my_web, depends_on: [db], ports: ["127.0.0.1:8080:80"], networks: {default: {ipv4_address: 172.28.0.9}}}
`)
	s.asDeployerOf("shop", func() { s.wantOf(1, "compose up", "meshctl access grant shop --port 8080") })
	s.wantOf(0, "access grant shop --port 8080")
	s.asDeployerOf("shop", func() { s.wantOf(0, "compose up") })
}
