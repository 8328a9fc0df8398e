package e2e

import (
	"fmt"
	"strings"
	"sync"
	"testing"
)

// exits runs meshctl on node1, and checks its exit status and that it prints all texts.
func (c *cluster) exits(code int, line string, texts ...string) {
	c.t.Helper()
	r := c.meshctl("node1", strings.Fields(line)...)
	all := r.out + "\n" + r.err
	ok := r.code == code && !strings.Contains(all, "\x1b") && !strings.Contains(all, `\n`)
	for _, text := range texts {
		ok = ok && strings.Contains(all, text)
	}
	if !ok {
		c.t.Errorf("meshctl %q: %v\nwant status %d and %q", line, r, code, texts)
	}
}

// testExitStatus checks that meshctl ends by itself, and succeeds only if the requested version runs or has completed.
// cmd/meshctl/rollout tests the long waits.
func testExitStatus(t *testing.T, c *cluster) {
	const (
		create = "service create --no-resolve-image --entrypoint sample --label exit --name "
		sleep  = " --update-monitor 100ms --rollback-monitor 100ms --restart-delay 1s " + image + " sleep"
		crash  = " " + image + " show /missing\x1b[31m"
		log    = `/missing\x1b[31m`
	)
	deploy := func(command, monitor string) string {
		return "stack deploy --resolve-image never exit -c " + temporary(t, fmt.Sprintf(`services:
  web:
    image: %[1]s
    command: sample %[2]s
    deploy:
      update_config: {failure_action: rollback, monitor: %[3]s}
      rollback_config: {monitor: 100ms}
  once:
    image: %[1]s
    command: sample exit 0
    deploy:
      restart_policy: {condition: on-failure}
`, image, command, monitor))
	}
	good, bad := deploy("sleep", "100ms"), deploy("nonsense", "1m")
	var all sync.WaitGroup
	all.Go(func() {
		c.exits(0, good+" --timeout 1m", "exit_web converged", "exit_once converged: 1 of 1 tasks completed")
		c.exits(1, bad+" --detach=false", "service exit_web: update rolled back", `| sample: unknown command "nonsense"`)
	})
	all.Go(func() {
		c.exits(0, create+"plain"+sleep, "converged: 1 of 1")
		c.exits(1, "service update --update-monitor 1m --args nonsense plain", "update paused", "| sample: unknown command")
		c.exits(0, "service rollback plain", "converged: 1 of 1")
		c.exits(0, "service scale plain=0", "converged: 0 of 0")
		c.exits(0, "service update --rollback --timeout 1m plain", "converged: 1 of 1")
		c.exits(1, "service scale --detach --timeout 1m plain=2", "cannot be combined")
	})
	all.Go(func() {
		c.exits(0, create+"idle --replicas 0"+sleep, "converged: 0 of 0")
		c.exits(0, create+"everywhere --mode global"+sleep, "converged: 2 of 2")
		c.exits(0, "service restart --timeout 1m idle everywhere", "idle converged", "everywhere converged")
	})
	all.Go(func() {
		c.exits(1, create+"failing --mode replicated-job --restart-condition none"+crash, "non-zero exit (1)", log)
		c.exits(0, "service update --args true failing", "converged: 1 of 1 tasks completed")
		c.exits(1, create+"terminal --tty --mode global-job --restart-condition none"+crash, "| sample: ", log)
		c.exits(0, create+"yearly --mode replicated-job --label mesh.schedule=@yearly"+crash, "scheduled")
		c.exits(1, create+"nowhere --timeout 3s --constraint node.hostname==none "+image, "timed out after 3s", "no suitable node")
	})
	all.Wait()
	c.mustDocker("node1", "stack", "rm", "exit")
	c.mustDocker("node1", append([]string{"service", "rm"}, strings.Fields(c.mustDocker("node1", "service", "ls", "-q", "--filter", "label=exit"))...)...)
}
