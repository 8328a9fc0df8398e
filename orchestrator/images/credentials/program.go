package credentials

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"strings"
	"time"

	"github.com/moby/moby/api/pkg/authconfig"
	"github.com/moby/moby/api/types/registry"

	"github.com/meshd/meshd/orchestrator/protocol"
)

// The protocol is that of github.com/docker/docker-credential-helpers. Its client has no timeout, and quotes all output in errors.

const (
	programPrefix = "docker-credential-"
	// runTimeout is shorter than the timeout of a node's request.
	runTimeout = 25 * time.Second
	// dockerHub is the name under which "docker login" stores the credentials of docker.io.
	dockerHub = "https://index.docker.io/v1/"
	// tokenUser is the user name that marks a secret as an identity token.
	tokenUser = "<token>"
	// maxMessage is how many bytes of a helper's message an error quotes.
	maxMessage = 300
)

// run returns the header X-Registry-Auth with what a program knows for a registry.
func run(program, server string) (auth string, err error) {
	if server == "docker.io" {
		server = dockerHub
	}
	ctx, cancel := context.WithTimeout(context.Background(), runTimeout) // several callers share the result
	defer cancel()
	cmd := exec.CommandContext(ctx, program, "get")
	cmd.Stdin, cmd.WaitDelay = strings.NewReader(server), time.Second
	if u, err := user.Current(); err == nil && os.Getenv("HOME") == "" { // systemd sets none, and helpers have their settings there
		cmd.Env = append(os.Environ(), "HOME="+u.HomeDir)
	}
	out, err := cmd.Output()
	switch exit, failed := errors.AsType[*exec.ExitError](err); {
	case err == nil, errors.Is(err, exec.ErrWaitDelay): // it may leave an agent running
		auth, err = encode(out, server)
	case ctx.Err() != nil:
		err = fmt.Errorf("no result within %v", runTimeout)
	case failed:
		err = errors.New(cmp.Or(message(out), message(exit.Stderr), err.Error()))
	}
	if err != nil {
		host, _ := os.Hostname() // only for the message
		return "", fmt.Errorf("credential helper %s failed on %s: %w", program, host, err)
	}
	return auth, nil
}

// encode converts the output of a helper. Its errors quote nothing of it.
func encode(out []byte, server string) (string, error) {
	var c struct{ Username, Secret string }
	if json.Unmarshal(out, &c) != nil || c.Secret == "" {
		return "", errors.New("it printed no credentials")
	}
	if c.Username == tokenUser {
		return authconfig.Encode(registry.AuthConfig{ServerAddress: server, IdentityToken: c.Secret})
	}
	return authconfig.Encode(registry.AuthConfig{ServerAddress: server, Username: c.Username, Password: c.Secret})
}

// message returns the last line of a failed helper's output, or "" if the output has credentials.
func message(out []byte) string {
	if bytes.Contains(bytes.ToLower(out), []byte(`"secret"`)) {
		return ""
	}
	out = bytes.TrimSpace(out)
	return protocol.Printable(protocol.Truncate(string(out[bytes.LastIndexByte(out, '\n')+1:]), maxMessage))
}
