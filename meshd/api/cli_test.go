package api_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/orchestrator/store"
)

// TestOfficialClient runs Docker's own clients against the server.
func TestOfficialClient(t *testing.T) {
	for name, binary := range apitest.Clients(t) {
		t.Run(name, func(t *testing.T) {
			c := apitest.NewCLI(t, binary)
			c.Want(0, "meshd|20.10.24", "version")
			c.Want(0, "Swarm: active|Is Manager: true|Managers: 1|Nodes: 2|NodeID: node1id", "info")
			c.Want(0, "node1id *|node2|Ready|Leader", "node", "ls")
			c.Want(0, "active", "node", "inspect", "node2", "--format", "{{.Spec.Availability}}")
			c.Run(0, "node", "update", "--availability", "drain", "node2")
			c.Want(0, "Drain", "node", "ls")
			c.Want(1, "attempting to demote the last manager of the swarm", "node", "demote", "node1")
			c.Want(1, "is not down and can't be removed", "node", "rm", "node2")

			if got := c.Run(0, "swarm", "join-token", "-q", "worker"); got != "SWMTKN-1-digest-workersecret" {
				t.Errorf("worker token: %s", got)
			}
			c.Want(0, "docker swarm join --token SWMTKN-1-digest-managersecret 192.0.2.1:2377", "swarm", "join-token", "manager")
			c.Want(0, "Successfully rotated", "swarm", "join-token", "--rotate", "worker")
			c.Want(1, "already part of a swarm", "swarm", "init")
			c.Want(1, "You are attempting to leave the swarm", "swarm", "leave")
			checkNetworks(c)
			checkServices(c)
			checkSecrets(c)
			checkStack(c)
			checkProgress(c)
		})
	}
}

func checkNetworks(c apitest.CLI) {
	c.T.Helper()
	c.Run(0, "network", "create", "--driver", "overlay", "--attachable", "--subnet", "10.7.0.0/24", "ov")
	c.Want(0, "ov|overlay|swarm|ingress|mine", "network", "ls")
	c.Want(0, "swarm 10.7.0.0/24 true", "network", "inspect", "ov", "--format", "{{.Scope}} {{(index .IPAM.Config 0).Subnet}} {{.Attachable}}")
	c.Want(1, "network with name ov already exists", "network", "create", "--driver", "overlay", "ov")
	c.Want(1, "Pool overlaps", "network", "create", "--driver", "overlay", "--subnet", "10.7.0.0/16", "ov2")
	c.Want(1, "network|nope", "network", "inspect", "nope")
}

func checkServices(c apitest.CLI) {
	c.T.Helper()
	create := []string{"service", "create", "-d", "--no-resolve-image"}
	c.Run(0, append(create, "--name", "web", "--replicas", "2", "--network", "ov", "--publish", "8080:80", "--env", "A=b",
		"--mount", "type=volume,source=v,target=/v", "--constraint", "node.role==manager", "nginx:1", "sleep", "9")...)
	c.Run(0, append(create, "--name", "agent", "--mode", "global", "--network", "host", "nginx:1")...)
	c.Want(0, "web|replicated|0/2|nginx:1|*:8080->80/tcp|agent|global", "service", "ls")
	c.Want(0, "Replicas:\t2|PublishedPort = 8080|node.role==manager|Networks: |Env:\t\tA=b", "service", "inspect", "--pretty", "web")
	c.Want(1, "name conflicts with an existing object", append(create, "--name", "web", "nginx")...)
	c.Want(1, "port '8080' is already in use by service 'web'", append(create, "--name", "web2", "--publish", "8080:80", "nginx")...)
	c.Want(1, "network|nope", append(create, "--name", "web2", "--network", "nope", "nginx")...)
	c.Want(1, "is not a valid repository/tag", append(create, "--name", "web2", "Nginx")...)
	c.Want(1, "no such service: nope", "service", "inspect", "nope")

	c.Run(0, "service", "update", "-d", "--image", "nginx:2", "--no-resolve-image", "--replicas", "3", "web")
	c.Want(0, "nginx:2 3", "service", "inspect", "web", "--format", "{{.Spec.TaskTemplate.ContainerSpec.Image}} {{.Spec.Mode.Replicated.Replicas}}")
	c.Run(0, "service", "scale", "-d", "web=4")
	c.Want(0, "0/4", "service", "ls")
	c.Run(0, "service", "rollback", "-d", "web")
	c.Want(0, "nginx:2 3", "service", "inspect", "web", "--format", "{{.Spec.TaskTemplate.ContainerSpec.Image}} {{.Spec.Mode.Replicated.Replicas}}")

	c.Change(func(tx *store.Tx) error {
		tx.Create(membertest.RunningTask(tx.ServiceByName("web"), 1))
		return nil
	})
	c.Want(0, "web.1|nginx:2|node1|Running", "service", "ps", "web")
	c.Want(0, "web.1", "node", "ps", "node1")
	c.Want(0, "web.1", "node", "ps", "self")
	c.Want(0, "1/3", "service", "ls")
	c.Want(1, "is in use by service", "network", "rm", "ov")
	c.Want(0, "web", "service", "rm", "web", "agent")
	c.Want(1, "service|web", "service", "rm", "web")
	c.Change(func(tx *store.Tx) error {
		for _, task := range tx.Tasks() {
			tx.Remove(task)
		}
		return nil
	})
	c.Want(0, "ov", "network", "rm", "ov")
}

func checkSecrets(c apitest.CLI) {
	c.T.Helper()
	for _, kind := range []string{"secret", "config"} {
		c.Run(0, kind, "create", "--label", "a=b", "s1", "-")
		c.Want(0, "s1", kind, "ls")
		c.Want(0, "b", kind, "inspect", "s1", "--format", "{{.Spec.Labels.a}}")
		c.Want(1, "already exists", kind, "create", "s1", "-")
		c.Run(0, "service", "create", "-d", "--no-resolve-image", "--name", "user", "--"+kind, "s1", "nginx")
		c.Want(1, "is in use by the following service: user", kind, "rm", "s1")
		c.Run(0, "service", "rm", "user")
		c.Want(0, "s1", kind, "rm", "s1")
	}
}

const composeFile = `
version: "3.8"
services:
  web:
    image: nginx:1
    networks: [front]
    secrets: [s1]
    deploy: {replicas: 2, labels: {a: b}}
networks:
  front: {driver: overlay}
secrets:
  s1: {file: ./s1.txt}
`

func checkStack(c apitest.CLI) {
	c.T.Helper()
	dir := c.T.TempDir()
	file := filepath.Join(dir, "stack.yml")
	for name, text := range map[string]string{file: composeFile, filepath.Join(dir, "s1.txt"): "hidden"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			c.T.Fatal(err)
		}
	}
	for range 2 { // the second deployment updates everything
		c.Run(0, "stack", "deploy", "--resolve-image", "never", "-c", file, "shop")
	}
	c.Want(0, "shop", "stack", "ls")
	c.Want(0, "shop_web|0/2", "stack", "services", "shop")
	c.Change(func(tx *store.Tx) error {
		tx.Create(membertest.RunningTask(tx.ServiceByName("shop_web"), 1))
		return nil
	})
	c.Want(0, "shop_web.1|Running", "stack", "ps", "shop")
	c.Want(0, "shop_front", "network", "ls", "--filter", "label=com.docker.stack.namespace=shop", "--filter", "scope=swarm")
	c.Change(func(tx *store.Tx) error {
		tx.Remove(tx.Tasks()[0])
		return nil
	})
	c.Run(0, "stack", "rm", "shop")
	c.Want(0, "", "stack", "ls")
	c.Control.Store().View(func(v *store.View) {
		if len(v.Services())+len(v.Secrets()) > 0 || len(v.Networks()) != 1 {
			c.T.Errorf("after stack rm: %d services, %d secrets, %d networks", len(v.Services()), len(v.Secrets()), len(v.Networks()))
		}
	})
}

// checkProgress creates and updates a service with a client that waits until the service has converged.
func checkProgress(c apitest.CLI) {
	c.T.Helper()
	watch := c.Control.Store().Watch(nil)
	done := make(chan struct{})
	go func() { // runs one task of the newest template
		defer close(done)
		for commit := range watch.C {
			for _, e := range commit.Events {
				s, ok := e.New.(*store.Service)
				if !ok {
					continue
				}
				_ = store.Transact(context.Background(), c.Control.Store(), c.Control, func(tx *store.Tx) error {
					tasks := tx.TasksOfService(s.ID)
					if s = tx.Service(s.ID); s == nil || len(tasks) > 0 && tasks[0].SpecVersion == s.SpecVersion {
						return nil
					}
					for _, t := range tasks {
						tx.Remove(t)
					}
					tx.Create(membertest.RunningTask(s, 1))
					return nil
				})
			}
		}
	}()
	defer func() { watch.Close(); <-done }()
	c.Want(0, "converged", "service", "create", "--detach=false", "--no-resolve-image", "--update-monitor", "50ms", "--name", "slow", "nginx:1")
	c.Want(0, "converged", "service", "update", "--detach=false", "--force", "slow")
	c.Run(0, "service", "rm", "slow")
}
