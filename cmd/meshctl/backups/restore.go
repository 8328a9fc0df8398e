package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
	"github.com/meshd/meshd/meshd/features/backups/cluster"
	"github.com/meshd/meshd/meshd/report"
)

// restoreOptions contains the flags of swarm restore.
type restoreOptions struct {
	Identities                []string
	Passphrase                passphraseOptions
	S3                        s3Options
	Leave, Force, Check       bool
	Listen, Advertise, DataIP string
}

// restoreCluster restores a swarm from a backup, or only checks the file.
func restoreCluster(ctx context.Context, dockerCLI command.Cli, name string, o restoreOptions) error {
	var file io.Reader = dockerCLI.In()
	if place, ok := strings.CutPrefix(name, s3Scheme); ok {
		var err error
		if file, err = o.S3.download(ctx, dockerCLI.Err(), place); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	} else if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		file = f
	} else if o.Passphrase.File == "-" {
		return errors.New("the backup and the passphrase cannot both come from standard input")
	}
	plain, err := o.decrypt(name, file)
	if err != nil {
		return err
	}
	if o.Check {
		info, _, err := cluster.Read(plain)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return printInfo(dockerCLI.Out(), info)
	}
	query := url.Values{"listen-addr": {o.Listen}, "advertise-addr": {o.Advertise}, "data-path-addr": {o.DataIP}}
	if o.Leave {
		query.Set("leave", "1")
	}
	if o.Force {
		query.Set("force", "1")
	}
	body := &readResult{Reader: plain}
	resp, err := backupsapi.RestoreCluster.Query(query).Open(ctx, meshapi.New(dockerCLI.Client()), body)
	if body.err != nil { // the cause, and the daemon has not changed anything
		return fmt.Errorf("%s: %w", name, body.err)
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var r report.Restored
	if err := json.NewDecoder(resp.Body).Decode(&r); err != nil {
		return err
	}
	return printRestored(dockerCLI.Out(), r)
}

// decrypt returns the content of a backup. It asks for what the file needs.
func (o restoreOptions) decrypt(name string, file io.Reader) (io.Reader, error) {
	how, file2, err := cluster.Peek(file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	var with []cluster.Identity
	switch how {
	case cluster.NotEncrypted:
		return file2, nil
	case cluster.WithPassword:
		passphrase, err := o.Passphrase.read(false)
		if err != nil {
			return nil, err
		}
		id, err := cluster.WithPassphrase(passphrase)
		if err != nil {
			return nil, err
		}
		with = append(with, id)
	case cluster.ForKey:
		if len(o.Identities) == 0 {
			return nil, fmt.Errorf("%s is encrypted for a key: name the file with the private key (--identity)", name)
		}
		for _, key := range o.Identities {
			text, err := input.ReadFile(key)
			if err != nil {
				return nil, fmt.Errorf("--identity: %w", err)
			}
			ids, err := cluster.ParseIdentities(string(text), func() ([]byte, error) {
				passphrase, err := terminal.AskSecret("Passphrase of "+key+": ", "a key without a passphrase")
				return []byte(passphrase), err
			})
			if err != nil {
				return nil, fmt.Errorf("--identity %s: %w", key, err)
			}
			with = append(with, ids...)
		}
	}
	plain, err := cluster.Decrypt(file2, with...)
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

func printInfo(w io.Writer, i cluster.Info) error {
	locked := "no"
	if i.Locked {
		locked = "yes"
	}
	_, err := fmt.Fprintf(w, "Swarm:     %s\nTaken:     %s by meshd %s\nNodes:     %d\nServices:  %d\nTasks:     %d\nNetworks:  %d\nSecrets:   %d\nConfigs:   %d\nAutolock:  %s\n",
		terminal.Printable(i.Cluster), i.Time.Local().Format(time.RFC3339), terminal.Printable(i.Meshd), i.Nodes, i.Services, i.Tasks, i.Networks, i.Secrets, i.Configs, locked)
	return err
}

func printRestored(w io.Writer, r report.Restored) error {
	terminal.MakePrintable(&r)
	_, err := fmt.Fprintf(w, "Swarm %s is restored. This node (%s) is its only manager, at %s.\n", r.ClusterID, r.NodeID, r.Addr)
	if at, perr := netip.ParseAddrPort(r.Addr); err == nil && perr == nil {
		_, err = fmt.Fprintf(w, "If this address is new to the swarm, run on each node that has a firewall: meshctl node allow %s\n", at.Addr())
	}
	if err == nil && len(r.Channels) > 0 {
		_, err = fmt.Fprintf(w, "This swarm now sends messages and heartbeats to the channels of the backup. If this is a rehearsal, run here: meshctl notify rm %s\n", strings.Join(r.Channels, " "))
	}
	if err == nil && len(r.Users) > 0 {
		_, err = fmt.Fprintf(w, "These users and trusts have access, as in the backup: %q. Repeat \"meshctl access rm\" for those that you have removed since.\n", r.Users)
	}
	if err == nil && len(r.Devices) > 0 {
		_, err = fmt.Fprintf(w, "These devices are back: %q. Repeat \"meshctl device rm\" for those that you have removed since.\n", r.Devices)
	}
	if err == nil && r.Locked {
		_, err = fmt.Fprintln(w, `Autolock is on, as in the backup: a manager that starts needs the unlock key ("meshctl swarm unlock-key" shows it).`)
	}
	return err
}
