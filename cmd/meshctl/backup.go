package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/google/renameio/v2"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meshd/meshd/certs/durable"
	"github.com/meshd/meshd/meshd/backup"
)

// backupOptions contains the flags of swarm backup.
type backupOptions struct {
	recipients  []string
	passphrase  passphraseOptions
	unencrypted bool
	schedule    scheduleOptions
}

func backupCommand(dockerCLI command.Cli) *cobra.Command {
	var o backupOptions
	cmd := &cobra.Command{
		Use: "backup [OPTIONS] FILE", Short: "Back up the swarm to a file", Args: cli.ExactArgs(1),
		Long: "Back up the swarm to a file: services, networks, secrets, configs, nodes, the CA with its key, join tokens and all other\n" +
			"keys. Any manager can do it, and the swarm goes on meanwhile. Volumes and images are not part of it.\n\n" +
			"The file is encrypted with a passphrase, or for public keys (--recipient). \"-\" writes to standard output.\n\n" +
			"With --every the managers write backups regularly. FILE is then an existing folder on the managers' machines, or\n" +
			"s3://BUCKET/FOLDER in an object store, with the keys in $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY.\n" +
			"The command waits for the first backup. If that fails, it removes the schedule again.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("every") {
				return runSchedule(cmd.Context(), dockerCLI, args[0], o)
			}
			if o.schedule.keep != 0 || o.schedule.detach || strings.HasPrefix(args[0], s3Scheme) {
				return errors.New("--detach, --keep and s3://... are for regular backups: add --every")
			}
			return runBackup(cmd.Context(), dockerCLI, args[0], o)
		},
	}
	flags := cmd.Flags()
	flags.StringArrayVarP(&o.recipients, "recipient", "r", nil, "Encrypt for a public key of age or SSH, or for those in a file, instead of with a passphrase")
	flags.BoolVar(&o.unencrypted, "unencrypted", false, "Do not encrypt: whoever reads the file controls the swarm")
	o.passphrase.addTo(flags)
	o.schedule.addTo(flags)
	for _, flag := range []string{"unencrypted", "passphrase-file"} {
		cmd.MarkFlagsMutuallyExclusive("every", flag)
	}
	cmd.MarkFlagsMutuallyExclusive("recipient", "unencrypted", "passphrase-file")
	return cmd
}

func runBackup(ctx context.Context, dockerCLI command.Cli, name string, o backupOptions) error {
	if name == "-" && dockerCLI.Out().IsTerminal() {
		return errors.New("a backup is not text for a terminal: name a file, or redirect the output")
	}
	to, err := o.encryption()
	if err != nil {
		return err
	}
	answer, err := newMeshClient(dockerCLI.Client()).send(ctx, http.MethodGet, "/mesh/backup", nil, nil)
	if err != nil {
		return err
	}
	defer answer.Close()
	return writeBackup(dockerCLI.Out(), name, func(w io.Writer) error {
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
func (o backupOptions) encryption() ([]backup.Recipient, error) {
	if o.unencrypted {
		return nil, nil
	}
	if len(o.recipients) > 0 {
		text, err := readRecipients(o.recipients)
		if err != nil {
			return nil, err
		}
		return backup.ParseRecipients(text)
	}
	passphrase, err := o.passphrase.read(true)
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
			keys, err := readFile(v)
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

// writeBackup writes a file that only its owner can read, and replaces an existing one when the new one is complete. "-" is standard output.
func writeBackup(stdout io.Writer, name string, write func(io.Writer) error) error {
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
	dir := filepath.Dir(name)
	f, err := renameio.NewPendingFile(name, renameio.WithTempDir(dir), renameio.WithStaticPermissions(0o600))
	if err != nil {
		return err
	}
	defer f.Cleanup() //nolint:errcheck // after a failure, which is the error to return
	if err := write(f); err != nil {
		return err
	}
	if err := f.CloseAtomicallyReplace(); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}

// openExisting opens a file for writing. The kernel refuses links and pipes of other users in shared
// directories such as /tmp (fs.protected_symlinks and fs.protected_fifos in proc_sys_fs(5)), but pipes
// only if the file may be created.
func openExisting(name string) (*os.File, error) {
	return os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
}

// passphraseOptions contains the flag for the passphrase of a backup.
type passphraseOptions struct{ file string }

// passphraseVariable is the environment variable with the passphrase of backups.
const passphraseVariable = "MESHD_BACKUP_PASSPHRASE"

func (o *passphraseOptions) addTo(flags *pflag.FlagSet) {
	flags.StringVar(&o.file, "passphrase-file", "", `Read the passphrase from a file, or from standard input if it is "-" (default: $`+passphraseVariable+`, or a prompt)`)
}
