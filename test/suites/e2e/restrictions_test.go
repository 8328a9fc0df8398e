package e2e

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/labname"
)

var (
	restrictionsSeed    = flag.Uint64("e2e.restrictions-seed", 1, "seed of TestRestrictions")
	restrictionsRelease = flag.String("e2e.restrictions-release", "", "commit whose programs TestRestrictions runs, instead of those in bin")
)

// restricted is a service whose file asks to keep the lab's client out.
type restricted struct {
	name, file  string
	port        int
	host        string
	client      string
	mustSucceed bool
}

// generateRestricted combines each restriction with each set of paths, and with each way to get its label wrong.
func generateRestricted(rng *rand.Rand) (all []restricted) {
	for _, r := range []struct{ key, value, paths, enough string }{
		{"mesh.allow.from", "192.0.2.0/24:8080", "port route both", "port"},
		{"mesh.allow.from", "192.0.2.0/24:PUBLISHED", "port both", ""},
		{"mesh.allow.from", "other:8080", "port both", ""},
		{"mesh.allow.from", "none", "port route both", "both"},
		{"mesh.publish", "lo", "port route both", "both"},
		{"mesh.http.allow", "192.0.2.0/24", "route both", "route"},
		{"mesh.http.users", "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=", "route both", "route"},
	} {
		for paths := range strings.FieldsSeq(r.paths) {
			for _, mistake := range []string{"none", "place", "spelling"} {
				c := restricted{name: fmt.Sprint("r", len(all)), client: []string{"compose", "meshctl", "docker"}[rng.IntN(3)]}
				c.mustSucceed = mistake == "none" && paths == r.enough
				key, own, more := r.key, []string{}, ""
				if at := len("mesh.") + rng.IntN(len(key)-len("mesh.")); mistake == "spelling" {
					key = key[:at] + key[at+1:]
				}
				if paths != "route" {
					c.port = 7000 + len(all)
					more += fmt.Sprintf(`, ports: ["%d:8080"]`, c.port)
				}
				if paths != "port" {
					c.host = c.name + ".example.com"
					own = append(own, "mesh.http.host: "+c.host, "mesh.http.port: '8080'", "mesh.http.tls: 'off'")
				}
				if label := fmt.Sprintf("%s: %q", key, strings.Replace(r.value, "PUBLISHED", fmt.Sprint(c.port), 1)); mistake == "place" {
					more += ", labels: {" + label + "}"
				} else {
					own = append(own, label)
				}
				c.file = fmt.Sprintf(`{version: "3.8", services: {s: {image: %q%s, deploy: {update_config: {monitor: 1ms}, labels: {%s}}}}}`,
					image, more, strings.Join(own, ", "))
				all = append(all, c)
			}
		}
	}
	return all
}

// TestRestrictions deploys generated files with restrictions. Each deploy must fail and change nothing, or a real client must be refused on
// every path to the service.
func TestRestrictions(t *testing.T) {
	requireMachine(t)
	c, meshctl := prepare(t, labname.Of("e2erestrict")), "meshctl"
	if *restrictionsRelease != "" {
		meshd := buildRelease(t, *restrictionsRelease)
		c.env, meshctl = append(c.env, "MESHD="+meshd), filepath.Join(filepath.Dir(meshd), "meshctl")
	}
	c.up("--nodes", "2", "--managers", "1")
	c.loadSample()
	deploy := func(client, name, text string) result {
		switch file := temporary(t, text); client {
		case "compose":
			return c.as(meshctl, "node1", "compose", "-p", name, "-f", file, "up")
		case "meshctl":
			return c.as(meshctl, "node1", "stack", "deploy", "--resolve-image", "never", "-c", file, name)
		default:
			return c.docker("node1", "stack", "deploy", "--resolve-image", "never", "-c", file, name)
		}
	}
	accepted := slices.DeleteFunc(generateRestricted(rand.New(rand.NewPCG(*restrictionsSeed, 0))), func(s restricted) bool {
		r := deploy(s.client, s.name, s.file)
		if r.code != 0 && (s.mustSucceed || !strings.Contains(r.err, "mesh") || c.docker("node1", "service", "inspect", s.name+"_s").code == 0) {
			t.Errorf("%s with %s: want success, or a refusal that names a label and stores nothing; got %v", s.file, s.client, r)
		}
		return r.code != 0
	})
	for _, s := range accepted {
		c.running("node1", s.name+"_s", 1)
	}
	// The nodes have all other services when they serve this one.
	open := restricted{port: 6999, host: "open.example.com"}
	c.create("open", "-p", "6999:8080", "-l", "mesh.http.host="+open.host, "-l", "mesh.http.tls=off", image)
	c.eventually("the client reaches a service without restrictions", func() error {
		if got := c.openPaths(open); len(got) != 4 {
			return fmt.Errorf("only at %q", got)
		}
		return nil
	})
	for _, s := range accepted {
		if got := c.openPaths(s); len(got) > 0 {
			t.Errorf("%s with %s: the client gets in at %q", s.file, s.client, got)
		}
	}
	testKeptInside(c, deploy)
}

// openPaths returns the paths on which the lab's client gets a response from a task.
func (c *cluster) openPaths(s restricted) (open []string) {
	for _, n := range c.nodes() {
		node := c.address(n.Name)
		for target, exists := range map[string]bool{fmt.Sprint(node, ":", s.port): s.port != 0, s.host: s.host != ""} {
			if exists && c.outside("curl", "-sf", "-m", "1", "--connect-to", "::"+node+":", "http://"+target+"/").code == 0 {
				open = append(open, target+" of "+n.Name)
			}
		}
	}
	return open
}

// testKeptInside asks to keep a running service from the outside, in each way that a file has.
func testKeptInside(c *cluster, deploy func(client, name, text string) result) {
	server := c.serveOutside("8099")
	for i, change := range []struct{ service, network string }{
		{network: "internal: true"},
		{network: "driver_opts: {com.docker.network.bridge.enable_ip_masquerade: 'false'}"},
		{service: "network_mode: none"},
	} {
		name := fmt.Sprint("isolated", i)
		file := func(service, network string) string {
			return fmt.Sprintf(`{version: "3.8", services: {s: {image: %q, %s}}, networks: {default: {%s}}}`, image, service, network)
		}
		callGives := func(status int) {
			c.eventually(fmt.Sprint("with ", change, ", a call to the outside has the status ", status), func() error {
				tasks := c.tasks("node1", name+"_s")
				if len(tasks) != 1 {
					return fmt.Errorf("the tasks are %v", tasks)
				}
				if r := c.in(tasks[0], "sample", "get", "-timeout", "2s", server); r.code != status || status != 0 && !strings.Contains(r.err, server) {
					return fmt.Errorf("%v", r)
				}
				return nil
			})
		}
		c.deployed(deploy("meshctl", name, file("", "")))
		callGives(0)
		if deploy("meshctl", name, file(change.service, change.network)).code == 0 {
			callGives(1)
		}
	}
}
