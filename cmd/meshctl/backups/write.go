// Package backups writes, schedules and restores the backups of a swarm, for `meshctl swarm backup` and `restore`.
package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/docker/cli/cli/command"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/meshd/backup"
)

// Options contains the flags of swarm backup.
type Options struct {
	Recipients  []string
	Passphrase  PassphraseOptions
	Unencrypted bool
	Schedule    ScheduleOptions
}

// Write writes a backup to a file. "-" is standard output.
func Write(ctx context.Context, dockerCLI command.Cli, name string, o Options) error {
	if name == "-" && dockerCLI.Out().IsTerminal() {
		return errors.New("a backup is not text for a terminal: name a file, or redirect the output")
	}
	to, err := o.encryption()
	if err != nil {
		return err
	}
	answer, err := meshapi.New(dockerCLI.Client()).Send(ctx, http.MethodGet, "/mesh/backup", nil, nil)
	if err != nil {
		return err
	}
	defer answer.Close()
	return WriteFile(dockerCLI.Out(), name, func(w io.Writer) error {
		if len(to) == 0 {
			_, err := io.Copy(w, answer)
			return err
		}
		sealed, err := backup.Encrypt(w, to...)
		if err != nil {
			return err
		}
		if _, err := io.Copy(sealed, answer); err != nil {
			return err
		}
		return sealed.Close()
	})
}

// encryption returns for whom a backup is encrypted, or nothing if the user does not want that.
func (o Options) encryption() ([]backup.Recipient, error) {
	if o.Unencrypted {
		return nil, nil
	}
	if len(o.Recipients) > 0 {
		text, err := readRecipients(o.Recipients)
		if err != nil {
			return nil, err
		}
		return backup.ParseRecipients(text)
	}
	passphrase, err := o.Passphrase.read(true)
	if err != nil {
		return nil, err
	}
	to, err := backup.ForPassphrase(passphrase)
	return []backup.Recipient{to}, err
}

// readRecipients returns public keys, one a line. Each value is a key, or a file with keys.
func readRecipients(values []string) (string, error) {
	var text strings.Builder
	for _, v := range values {
		if !strings.HasPrefix(v, "age1") && !strings.HasPrefix(v, "ssh-") {
			keys, err := input.ReadFile(v)
			if err != nil {
				return "", fmt.Errorf("--recipient: %w", err)
			}
			v = string(keys)
		}
		if _, err := backup.ParseRecipients(v); err != nil {
			return "", fmt.Errorf("--recipient: %w", err)
		}
		text.WriteString(v + "\n")
	}
	return text.String(), nil
}

// WriteFile writes a file that only its owner can read, and replaces an existing one when the new one is complete. "-" is standard output.
func WriteFile(stdout io.Writer, name string, write func(io.Writer) error) error {
	if name == "-" {
		return write(stdout)
	}
	if real, err := filepath.EvalSymlinks(name); err == nil && real != filepath.Clean(name) {
		f, err := openExisting(name)
		if err != nil {
			return err
		}
		f.Close()
		name = real
	}
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		if info.IsDir() {
			return fmt.Errorf("%s is a directory: name a file", name)
		}
		f, err := openExisting(name) // a pipe or device, which must not be replaced
		if err != nil {
			return err
		}
		return errors.Join(write(f), f.Close())
	}
	return durable.Write(name, write)
}

// openExisting opens a file for writing. The kernel refuses links and pipes of other users in shared
// directories such as /tmp (fs.protected_symlinks and fs.protected_fifos in proc_sys_fs(5)), but pipes
// only if the file may be created.
func openExisting(name string) (*os.File, error) {
	return os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
}
