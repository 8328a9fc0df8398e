package report

import "github.com/moby/moby/api/types/swarm"

// RunRequest asks for a one-off command. Fields that are not set come from the service.
type RunRequest struct {
	// An Entrypoint that is empty but not nil turns that of the image off.
	Command, Entrypoint     []string
	Image, User, WorkingDir string
	Environment             map[string]string
	Stdin, TTY              bool
	// Width and Height are the size of the terminal.
	Width, Height uint16
	// Template replaces that of the service, except for its networks. RegistryAuth is the login for its image, as in X-Registry-Auth.
	Template     *swarm.TaskSpec `json:",omitempty"`
	RegistryAuth string          `json:",omitempty"`
}

// RunStatus is the state of a one-off command. The last one has Exited or Error.
type RunStatus struct {
	TaskID string
	// NodeID and ContainerID are set once the client can attach.
	NodeID, ContainerID string `json:",omitempty"`
	// Note is a warning, or says what the command waits for.
	Note            string `json:",omitempty"`
	Started, Exited bool
	ExitCode        int
	Error           string `json:",omitempty"`
}
