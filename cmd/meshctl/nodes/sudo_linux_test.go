package nodes

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/connect"
	"github.com/meshd/meshd/test/support/need"
)

func TestSudoUser(t *testing.T) {
	need.Root(t)
	for name, value := range map[string]string{"SUDO_UID": "65534", "SUDO_GID": "65533", "SUDO_USER": "nobody", agentVariable: "/kept"} {
		t.Setenv(name, value)
	}
	accounts := newFinder(newCLI(t, connect.DefaultHost), "").accounts
	if len(accounts) != 2 || accounts[1] != nil {
		t.Fatalf("got the accounts %v, want the user and then root", accounts)
	}
	c := exec.Command("/bin/sh", "-c", "echo $(id -u) $(id -G) $USER $SSH_AUTH_SOCK")
	c.Dir = "/"
	accounts[0].apply(c)
	const want = "65534 65533 nobody /kept\n"
	if got, err := c.Output(); string(got) != want {
		t.Errorf("got %q (%v), want %q", got, err, want)
	}
}

func TestAgentOfSudo(t *testing.T) {
	sudo := exec.Command("/bin/sh", "-c", `env -i SUDO_UID=1000 /bin/sh -c 'echo $$; read -r end'; true`)
	sudo.Env = []string{agentVariable + "=/agent"}
	stdin, _ := sudo.StdinPipe()
	stdout, _ := sudo.StdoutPipe()
	if err := sudo.Start(); err != nil {
		t.Fatal(err)
	}
	defer sudo.Wait()
	defer stdin.Close()
	var shell int
	if _, err := fmt.Fscan(stdout, &shell); err != nil {
		t.Fatal(err)
	}
	if got := agentOfSudo(shell); got != "/agent" {
		t.Errorf("got %q, want /agent", got)
	}
}
