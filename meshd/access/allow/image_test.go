package allow_test

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestImages(t *testing.T) {
	digest := func(letter string) string { return "sha256:" + strings.Repeat(letter, 64) }
	s, p := storetest.New()
	storetest.Create(t, s, p, &store.Cluster{Level: store.Capability})
	manager := &store.Node{}
	manager.ID, manager.Spec.Role, manager.Description.Engine.Labels = "m", swarm.NodeRoleManager, map[string]string{label.CredentialHelpers: "helped.test"}
	storetest.Create(t, s, p, manager, &store.Stack{Name: "shop", Images: []string{"helped.test/shop/*", "tool"}},
		&store.Credential{ID: "c", Stacks: []string{"shop_eu"}}, &store.Image{Repository: "blog_web", Digest: digest("a")},
		&store.Image{Repository: "redis", Digest: digest("b")}, &store.Image{Repository: "tool", Digest: digest("c")})
	const login = `{"password":"p"}`
	for image, auth := range map[string]string{"r.test/blog@" + digest("d"): login, "postgres": login, "r.test/open": "{}", "shop_taken": "{}"} {
		o := &store.Service{}
		o.ID, o.Spec.Name, o.Spec.Labels = store.NewID(), store.NewID(), map[string]string{store.StackLabel: "blog"}
		o.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: image}
		storetest.Create(t, s, p, o, &store.Spec{ServiceID: o.ID, Number: 1, Template: o.Spec.TaskTemplate, RegistryAuth: base64.URLEncoding.EncodeToString([]byte(auth))})
	}
	s.View(func(v *store.View) {
		for ref, want := range map[string]bool{
			"postgres:18": true, "r.test/open": true, "r.test/new": true, "shop_web": true, "helped.test/shop/web": true,
			"tool@" + digest("c"): true, "redis@" + digest("f"): true,
			"redis": false, "blog_web": false, "docker.io/library/blog_new": false, "shop_eu_web": false, "r.test/blog:2": false,
			"helped.test/shopping": false, "HELPED.test/blog": false, "aaaa": false, "sha256:aaaa": false, digest("a"): false,
			"nginx@" + digest("a"): false, "shop_web@" + digest("a"): false, "nginx@" + digest("d"): false,
		} {
			if err := allow.Image(v, "shop", ref); (err == nil) != want {
				t.Errorf("run %s: got %v, want it allowed: %v", ref, err, want)
			}
		}
		for _, o := range v.Services() {
			err := allow.Template(v, "blog", o, &swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "r.test/secret"}})
			own := o.Spec.TaskTemplate.ContainerSpec.Image
			if want := strings.HasPrefix(own, "r.test/blog"); (err != nil && strings.Contains(err.Error(), "stored login")) != want {
				t.Errorf("another image instead of %s: got %v, want a refusal of the login: %v", own, err, want)
			}
		}
		for pair, want := range map[string]bool{
			"shop shop_web:1": true, "shop shop_my_web": true, "shop_eu shop_eu_web": true, "Wiki wiki_web": true, " new_web": true,
			"shop shop_eu_web": false, "Shop shop_web": false, "shop shop_taken": false, "shop tool": false, "shop shop_a/web": false,
			"postgres postgres": false, "library library/nginx": false, " nginx": false,
		} {
			stack, name, _ := strings.Cut(pair, " ")
			if _, err := allow.ImageName(v, access.User{Role: access.Deployer, Stacks: strings.Fields(stack)}, name); (err == nil) != want {
				t.Errorf("%q builds %s: got %v, want it allowed: %v", stack, name, err, want)
			}
		}
	})
}
