package pinning_test

import (
	"fmt"
	"testing"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/apitest"
)

func TestDeployersPinOnlyTheirImages(t *testing.T) {
	r := rig{newRig(t, missing).As(access.User{Role: access.Deployer, Stacks: []string{"shop"}})}
	own, other := image("a", `,"RepoTags":["shop_web:1"]`), image("b", `,"RepoTags":["blog_web:1"]`)
	r.Engine.Built = map[string]string{"shop_web:1": own, digest("a"): own, "blog_web:1": other, digest("b"): other}
	pin := func(name, letter string) apitest.Response {
		return r.Do("POST", "/mesh/images/pin", fmt.Sprintf(`{"Images":{%q:%q}}`, name, digest(letter)))
	}
	pin("blog_web:1", "a").Want(403, "shop_web")
	pin("shop_web:1", "b").Want(404, "No such image")
	pin("shop_web:2", "a").Want(200, digest("a"))
	for name, want := range map[string]string{"shop_web:1": "@" + digest("a"), "shop_web:2": "@" + digest("a"), "blog_web:1": ""} {
		if got := r.resolve(name); got != name+want {
			t.Errorf("got %s, want %s", got, name+want)
		}
	}
}
