package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/backup"
)

// restoreOptions contains the flags of swarm restore.
type restoreOptions struct {
	identities                []string
	passphrase                passphraseOptions
	s3                        s3Options
	leave, force, check       bool
	listen, advertise, dataIP string
}

func restoreCommand(dockerCLI command.Cli) *cobra.Command {
	var o restoreOptions
	cmd := &cobra.Command{
		Use: "restore [OPTIONS] FILE", Short: "Restore a swarm from a backup on this node", Args: cli.ExactArgs(1),
		Long: "Restore a swarm from a backup. This node becomes its only manager, also on another machine and at another address.\n" +
			"Nothing changes if the file is damaged or incomplete. \"-\" reads from standard input.\n\n" +
			"FILE may be s3://BUCKET/FOLDER/FILE in an object store, or s3://BUCKET/FOLDER/ for the newest regular backup there,\n" +
			"with the keys in $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY.\n\n" +
			"Nodes of the swarm that still run come back by themselves, and their tasks run on. Tasks of other nodes start anew.",
		RunE: func(cmd *cobra.Command, args []string) error { return runRestore(cmd.Context(), dockerCLI, args[0], o) },
	}
	flags := cmd.Flags()
	flags.StringArrayVarP(&o.identities, "identity", "i", nil, "Decrypt with the private key of age or SSH in this file")
	flags.BoolVar(&o.check, "check", false, "Only check the file, and show what it contains")
	flags.BoolVar(&o.leave, "leave", false, "Leave the swarm that this node is in. Its present state is lost")
	flags.BoolVar(&o.force, "force", false, "As --leave, and restore even if the swarm of the backup still works")
	flags.StringVar(&o.advertise, "advertise-addr", "", `Address that other nodes use for this one, as of "swarm init"`)
	flags.StringVar(&o.listen, "listen-addr", "", `Address to listen on, as of "swarm init"`)
	flags.StringVar(&o.dataIP, "data-path-addr", "", `Address for the traffic of containers, as of "swarm init"`)
	o.passphrase.addTo(flags)
	o.s3.addTo(flags)
	cmd.MarkFlagsMutuallyExclusive("identity", "passphrase-file")
	return cmd
}

func runRestore(ctx context.Context, dockerCLI command.Cli, name string, o restoreOptions) error {
	var file io.Reader = dockerCLI.In()
	if place, ok := strings.CutPrefix(name, s3Scheme); ok {
		var err error
		if file, err = o.s3.download(ctx, dockerCLI.Err(), place); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	} else if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		file = f
	} else if o.passphrase.file == "-" {
		return errors.New("the backup and the passphrase cannot both come from standard input")
	}
	plain, err := o.decrypt(name, file)
	if err != nil {
		return err
	}
	if o.check {
		info, _, err := backup.Read(plain)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return printInfo(dockerCLI.Out(), info)
	}
	query := url.Values{"listen-addr": {o.listen}, "advertise-addr": {o.advertise}, "data-path-addr": {o.dataIP}}
	if o.leave {
		query.Set("leave", "1")
	}
	if o.force {
		query.Set("force", "1")
	}
	body := &readResult{Reader: plain}
	answer, err := newMeshClient(dockerCLI.Client()).send(ctx, http.MethodPost, "/mesh/restore", query, body)
	if body.err != nil { // the cause, and the daemon has not changed anything
		return fmt.Errorf("%s: %w", name, body.err)
	}
	if err != nil {
		return err
	}
	defer answer.Close()
	var r api.Restored
	if err := json.NewDecoder(answer).Decode(&r); err != nil {
		return err
	}
	return printRestored(dockerCLI.Out(), r)
}

// decrypt returns the content of a backup. It asks for what the file needs.
func (o restoreOptions) decrypt(name string, file io.Reader) (io.Reader, error) {
	how, file2, err := backup.Peek(file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	var with []backup.Identity
	switch how {
	case backup.NotEncrypted:
		return file2, nil
	case backup.WithPassword:
		passphrase, err := o.passphrase.read(false)
		if err != nil {
			return nil, err
		}
		id, err := backup.WithPassphrase(passphrase)
		if err != nil {
			return nil, err
		}
		with = append(with, id)
	case backup.ForKey:
		if len(o.identities) == 0 {
			return nil, fmt.Errorf("%s is encrypted for a key: name the file with the private key (--identity)", name)
		}
		for _, key := range o.identities {
			text, err := readFile(key)
			if err != nil {
				return nil, fmt.Errorf("--identity: %w", err)
			}
			ids, err := backup.ParseIdentities(string(text), func() ([]byte, error) {
				passphrase, err := askSecret("Passphrase of "+key+": ", "a key without a passphrase")
				return []byte(passphrase), err
			})
			if err != nil {
				return nil, fmt.Errorf("--identity %s: %w", key, err)
			}
			with = append(with, ids...)
		}
	}
	plain, err := backup.Decrypt(file2, with...)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return plain, nil
}

// readResult keeps the error of a reader, apart from the end of the file.
type readResult struct {
	io.Reader
	err error
}

func (r *readResult) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}

func printInfo(w io.Writer, i backup.Info) error {
	locked := "no"
	if i.Locked {
		locked = "yes"
	}
	_, err := fmt.Fprintf(w, "Swarm:     %s\nTaken:     %s by meshd %s\nNodes:     %d\nServices:  %d\nTasks:     %d\nNetworks:  %d\nSecrets:   %d\nConfigs:   %d\nAutolock:  %s\n",
		printable(i.Cluster), i.Time.Local().Format(time.RFC3339), printable(i.Meshd), i.Nodes, i.Services, i.Tasks, i.Networks, i.Secrets, i.Configs, locked)
	return err
}

func printRestored(w io.Writer, r api.Restored) error {
	makePrintable(&r)
	_, err := fmt.Fprintf(w, "Swarm %s is restored. This node (%s) is its only manager, at %s.\n", r.ClusterID, r.NodeID, r.Addr)
	if at, perr := netip.ParseAddrPort(r.Addr); err == nil && perr == nil {
		_, err = fmt.Fprintf(w, "If this address is new to the swarm, run on each node that has a firewall: meshctl node allow %s\n", at.Addr())
	}
	if err == nil && r.Locked {
		_, err = fmt.Fprintln(w, `Autolock is on, as in the backup: a manager that starts needs the unlock key ("meshctl swarm unlock-key" shows it).`)
	}
	return err
}
