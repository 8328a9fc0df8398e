package qemu

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"
)

// virtiofsd returns the file server, which is in no PATH, and its options. Up to version 7, qemu came with a different one.
func virtiofsd() (program string, options []string) {
	const standalone = "/usr/libexec/virtiofsd"
	if _, err := os.Stat(standalone); err != nil {
		return "/usr/lib/qemu/virtiofsd", []string{"-o", "source=/", "-o", "cache=always", "-o", "sandbox=chroot"}
	}
	// The guest's overlay cannot enter mounts such as /tmp if they are announced.
	return standalone, []string{"--shared-dir=/", "--cache=always", "--sandbox=none", "--no-announce-submounts", "--inode-file-handles=never"}
}

// shareRoot serves this machine's files to one guest until stop is called. The guest does not write to them: its
// changes go to an overlay in its memory.
func shareRoot(ctx context.Context, socket string) (stop func(), err error) {
	program, options := virtiofsd()
	serve := Child(ctx, program, append(options, "--socket-path="+socket)...)
	var said strings.Builder
	serve.Stderr = &said
	if err := start(serve); err != nil {
		return nil, fmt.Errorf("share this machine's files with the guest: %w", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- serve.Wait() }()
	stop = func() {
		_ = serve.Process.Kill()
		<-ended //nolint:errcheck // killed
	}
	for deadline := time.After(time.Minute); ; {
		if _, err := os.Stat(socket); err == nil {
			return stop, nil
		}
		select {
		case err := <-ended:
			return nil, fmt.Errorf("%s: %w: %s", program, err, said.String())
		case <-deadline:
			stop()
			return nil, fmt.Errorf("%s does not listen on %s", program, socket)
		case <-time.After(10 * time.Millisecond):
		}
	}
}
