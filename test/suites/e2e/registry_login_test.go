package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// testComposeLogins checks that "compose up" stores the user's login only if the registry needs it, or the user asks for that.
func testComposeLogins(t *testing.T, r *registry) {
	public := strings.TrimSuffix(r.addr, "5000") + "5001"
	r.write("public.yml", fmt.Sprintf(`{version: 0.1, storage: {filesystem: {rootdirectory: %s}}, http: {addr: ":5001"}}`,
		filepath.Join(r.dir, "data")))
	server := r.outside("sh", "-c", "$0 serve $1 </dev/null >/dev/null 2>&1 & echo $!",
		"../../../build/registry/usr/bin/docker-registry", filepath.Join(r.dir, "public.yml"))
	defer r.outside("kill", server.out)
	r.eventually("the public registry answers", func() error { return failure(r.on("node1", "curl", "-sf", "http://"+public+"/v2/")) })
	login := fmt.Sprintf(`{"username": %q, "password": %q}`, registryUser, registryPassword)
	r.write("both/config.json", fmt.Sprintf(`{"auths": {%q: %s, %q: %[2]s}}`, r.addr, login, public))
	for _, c := range []struct{ registry, flags, want string }{
		{public, "", ""}, {public, "--with-registry-auth", "as --with-registry-auth asks"}, {r.addr, "", "because its registry needs one"},
	} {
		file := temporary(t, `{services: {app: {image: "`+c.registry+`/sample:now", `+
			`deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.hostname==node2]}}}}}`)
		compose := "--config " + filepath.Join(r.dir, "both") + " compose -p logins -f " + file
		got := r.meshctl("node1", strings.Fields(compose+" up "+c.flags)...)
		if got.code != 0 || !strings.Contains(got.err, c.want) || strings.Contains(got.err, "stores your login") != (c.want != "") {
			t.Errorf("%+v: %v", c, got)
		}
		r.exits(0, compose+" down")
	}
}
