package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/orchestrator/store"
)

// asDeployerOf runs the commands in fn as a deployer of a stack.
func (s shop) asDeployerOf(stack string, fn func()) {
	s.t.Setenv(client.EnvOverrideHost, "unix://"+s.As(access.User{Name: "ci", Role: access.Deployer, Stacks: []string{stack}}).Socket)
	fn()
	s.t.Setenv(client.EnvOverrideHost, "unix://"+s.Socket)
}

func TestAccessGrant(t *testing.T) {
	s := shopWithRegistry(t)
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

// needy needs each kind of grant, spread over its services. BUILD stands for the source of an image.
const needy = `
networks: {proxy: {external: true}}
secrets: {key: {file: key}}
services:
  web:
    BUILD
    networks: [default, proxy]
    secrets: [key]
    ports: ["8080:80", "9000-9020:9000-9020/udp"]
    deploy: {replicas: 2, labels: {mesh.http.host: "*.shop.example", mesh.http.port: "80"}, resources: {limits: {memory: 100M}}}
  db:
    image: pg
    ports: ["127.0.0.1:5432:5432"]
    volumes: ["/srv/it's here:/a", "/srv/both:/b:ro"]
    deploy: {resources: {limits: {memory: 100M}}}
  tool:
    image: bank_tool
    ports: ["81"]
    volumes: ["/srv/both:/b"]
    deploy: {resources: {limits: {memory: 100M}}}
`

func TestOneTripToTheAdmin(t *testing.T) {
	for _, c := range []struct{ command, source string }{
		{"stack deploy --detach -c compose.yaml shop", "image: web"}, {"stack diff -c compose.yaml shop", "image: web"},
		{"stack deploy --build -c compose.yaml shop", "build: ."}, {"compose -p shop up --dry-run", "image: web"},
		{"compose -p shop up", "build: ."},
	} {
		t.Run(c.command, func(t *testing.T) {
			s := shopWithRegistry(t)
			s.wantOf(0, "network create -d overlay proxy")
			s.wantOf(0, "access grant shop --max-replicas 1 --max-memory 100M")
			s.saveFiles("compose.yaml", strings.Replace(needy, "BUILD", c.source, 1), "key", "sesame", "Dockerfile", "FROM scratch")
			deploy := func() (text string) {
				s.asDeployerOf("shop", func() {
					out, errs, err := meshctlHere(t, "", strings.Fields(c.command)...)
					text = out + errs + errorText(err)
				})
				return text
			}
			unchanged := s.frozen()
			refusal := deploy()
			if unchanged(); strings.Count(refusal, "meshctl access grant") != 1 || strings.Contains(refusal, "Building") {
				t.Fatalf("want one command, and no build:\n%s", refusal)
			}
			command := regexp.MustCompile(`meshctl (access grant .*)`).FindStringSubmatch(refusal)[1]
			const want = "access grant shop --host '*.shop.example' --image bank_tool --max-memory 400M --max-replicas 4 --network proxy " +
				`--path '/srv/it'\''s here' --path /srv/both --port 127.0.0.1:5432 --port 8080 --port 9000-9020/udp --port auto`
			if command != want {
				t.Errorf("got %s\nwant %s", command, want)
			}
			words, _ := exec.Command("sh", "-c", `printf '%s\n' `+command).Output()
			if _, _, err := meshctlHere(t, "", strings.Split(strings.TrimSpace(string(words)), "\n")...); err != nil {
				t.Fatal(err)
			}
			// The engine of this test cannot build.
			goesOn := regexp.MustCompile(`Building shop_web|(?i:creat)\w+ service shop_tool`)
			if text := deploy(); !goesOn.MatchString(text) || strings.Contains(text, "refused") || strings.Contains(text, "not granted") {
				t.Errorf("after the grant:\n%s", text)
			}
		})
	}
}

func TestCheckBeforeABuildAcceptsWhatADeployWould(t *testing.T) {
	s := shopWithRegistry(t)
	const kept = "services: {vpn: {image: bank_vpn, cap_add: [NET_ADMIN]}, db: {image: pg, ports: ['5432:5432']}, "
	s.saveFiles("stack.yaml", kept+"}", "Dockerfile", "FROM scratch")
	s.want(0, "deploy")
	tags := map[string]store.ImagePin{"own": {At: time.Now()}}
	s.Create(&store.Image{Repository: "cache", Digest: "sha256:" + strings.Repeat("a", 64), Tags: tags})
	s.asDeployerOf("shop", func() {
		s.saveFiles("stack.yaml", kept+"web: {build: .}, cache: {image: 'cache:public'}}")
		s.want(1, "deploy --build", "Building shop_web")
		s.saveFiles("stack.yaml", kept+"web: {build: ., image: acme/web, ports: ['80:80'], cap_add: [SYS_ADMIN]}, "+
			"cache: {image: 'cache:own'}}")
		s.want(1, "deploy --build", "!Building", "grant shop --image cache --port 5432",
			"mesh.http.host", "SYS_ADMIN", "acme/web", "!NET_ADMIN")
	})
}

func TestRollbackListsAllGrants(t *testing.T) {
	s := shopWithRegistry(t)
	for _, text := range []string{"a: {image: pg, ports: ['81:81']}, b: {image: pg, ports: ['82:82']}", "a: {image: pg}, b: {image: pg}"} {
		s.saveFiles("stack.yaml", "services: {"+text+"}")
		s.want(0, "deploy")
	}
	s.asDeployerOf("shop", func() { s.want(1, "rollback shop", "grant shop --port 81 --port 82") })
}

func TestExamplesNeedOnlyHostsAndPorts(t *testing.T) {
	t.Setenv("POSTGRES_PASSWORD", "x")
	examples, _ := filepath.Abs("../../examples")
	s := shopWithRegistry(t)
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
	s.asDeployerOf("shop", func() { s.wantOf(1, "compose up", "meshctl access grant shop --port 127.0.0.1:8080") })
	s.wantOf(0, "access grant shop --port 127.0.0.1:8080")
	s.asDeployerOf("shop", func() { s.wantOf(0, "compose up") })
}
