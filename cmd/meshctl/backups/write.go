// Package backups implements the commands for backups. Those below "meshctl swarm" write, schedule and restore backups of the cluster's
// state. Those below "meshctl volume" back up and restore volumes, and manage the target that stores their backups.
package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/docker/cli/cli/command"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
	"github.com/meshd/meshd/meshd/features/backups/cluster"
)

// backupOptions contains the flags of swarm backup.
type backupOptions struct {
	Recipients  []string
	Passphrase  passphraseOptions
	Unencrypted bool
	Schedule    scheduleOptions
}

// writeBackup writes a backup to a file. "-" is standard output.
func writeBackup(ctx context.Context, dockerCLI command.Cli, name string, o backupOptions) error {
	if name == "-" && dockerCLI.Out().IsTerminal() {
		return errors.New("a backup is not text for a terminal: name a file, or redirect the output")
	}
	to, err := o.encryption()
	if err != nil {
		return err
	}
	resp, err := backupsapi.BackUpCluster.Open(ctx, meshapi.New(dockerCLI.Client()), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return terminal.WriteFile(dockerCLI.Out(), name, func(w io.Writer) error {
		if len(to) == 0 {
			_, err := io.Copy(w, resp.Body)
			return err
		}
		sealed, err := cluster.Encrypt(w, to...)
		if err != nil {
			return err
		}
		if _, err := io.Copy(sealed, resp.Body); err != nil {
			return err
		}
		return sealed.Close()
	})
}

// encryption returns for whom a backup is encrypted, or nothing if the user does not want that.
func (o backupOptions) encryption() ([]cluster.Recipient, error) {
	if o.Unencrypted {
		return nil, nil
	}
	if len(o.Recipients) > 0 {
		text, err := readRecipients(o.Recipients)
		if err != nil {
			return nil, err
		}
		return cluster.ParseRecipients(text)
	}
	passphrase, err := o.Passphrase.read(true)
	if err != nil {
		return nil, err
	}
	to, err := cluster.ForPassphrase(passphrase)
	return []cluster.Recipient{to}, err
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
		if _, err := cluster.ParseRecipients(v); err != nil {
			return "", fmt.Errorf("--recipient: %w", err)
		}
		text.WriteString(v + "\n")
	}
	return text.String(), nil
}
