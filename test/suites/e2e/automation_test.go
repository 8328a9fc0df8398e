package e2e

import (
	"testing"

	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
)

// TestAutomation sends commands without a pause, and reads back what it has set, as Ansible and Terraform do.
func TestAutomation(t *testing.T) {
	requireMachine(t)
	c := up(t, labname.Of("e2eautomation"), "--nodes", "1")
	c.loadSample()
	dir, force := t.TempDir(), "docker swarm init --force-new-cluster --advertise-addr "+c.address("node1")
	setting := func(template, want string) {
		t.Helper()
		c.prints(c.docker("node1", "info", "--format", "{{with .Swarm.Cluster}}"+template+"{{end}}"), want)
	}
	for range long.Size(1, 50) {
		c.typed("docker swarm leave --force; " + force)
		version := c.mustDocker("node1", "node", "inspect", "--format", "{{.Version.Index}}", "self")
		setting("{{.DataPathPort}}", "4789")
		c.typed("meshctl net check")
		if later := c.mustDocker("node1", "node", "inspect", "--format", "{{.Version.Index}}", "self"); later != version {
			t.Errorf("the node's version has changed from %s to %s after init", version, later)
		}
	}

	const ids = "com.docker.network.driver.overlay.vxlanid_list"
	c.typed("docker network create -d overlay --opt " + ids + "=257 chosen")
	c.prints(c.docker("node1", "network", "inspect", "chosen"), ids+`": "257"`)

	project := temporary(t, "services: {web: {image: '"+image+"', pull_policy: never, ports: ['8081:8080']}}")
	compose := "meshctl compose -p shop -f " + project
	for _, kind := range []struct{ create, remove string }{
		{"echo x | docker secret create x -", "docker secret rm x"},
		{"echo x | docker config create x -", "docker config rm x"},
		{"docker volume create data", "docker volume rm data"},
		{
			"docker network create -d overlay x; meshctl service create -q --update-monitor 1ms --name x --network x -p 8080:8080 " + image,
			"docker service rm x; docker network rm x; docker network create x; docker network rm x",
		},
		{
			"docker network create -d overlay --attachable --subnet 10.90.0.0/24 x; docker run --rm --net x " + image + " sample show /etc/hosts",
			"docker network rm x; docker network create x; docker network rm x",
		},
		{compose + " up -d", compose + " down; docker network create shop_default; docker network rm shop_default"},
	} {
		for range long.Size(1, 5) {
			c.typed(kind.create + "; " + kind.remove + "; " + kind.create + "; " + kind.remove)
		}
	}

	c.typed("cd "+dir+"; openssl genrsa -traditional -out key 2048; openssl req -x509 -key key -days 999 -subj /CN=rsa -out cert",
		"cd "+dir+"; docker swarm ca --rotate --quiet --ca-cert cert --ca-key key; docker swarm ca | cmp - cert",
		"docker swarm update --snapshot-interval 777", force+" --autolock --task-history-limit 3 | grep SWMKEY", force)
	setting("{{.Spec.EncryptionConfig}} {{.Spec.Orchestration.TaskHistoryRetentionLimit}} {{.Spec.Raft.SnapshotInterval}}", "{true} 3 777")
}
