package access

import (
	"cmp"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/report"
)

// trustCommands returns "access trust".
func trustCommands(dockerCLI command.Cli) *cobra.Command {
	root := &cobra.Command{Use: "trust", Short: "Let jobs or people log in with OpenID Connect", Args: cli.NoArgs, RunE: command.ShowHelp(dockerCLI.Err())}
	root.AddCommand(
		trustCommand(dockerCLI, accessapi.TrustGitHub, "Give a role to the jobs of a repository on GitHub",
			"The events push, release, schedule and workflow_dispatch count, unless --claim event_name=NAME lists others."),
		trustCommand(dockerCLI, accessapi.TrustGitLab, "Give a role to the jobs of a project on GitLab",
			"The branch or tag must be protected, unless you add --claim 'ref_protected=*'."),
		trustCommand(dockerCLI, accessapi.TrustOIDC, "Give a role to people who log in at an issuer",
			"The trusts in one issuer share the client and the CA. A new secret or CA replaces that of the others."))
	return root
}

func trustCommand(dockerCLI command.Cli, kind, short, more string) *cobra.Command {
	req := accessapi.AddTrust{Type: kind, Claims: map[string][]string{}}
	cmd := &cobra.Command{
		Use: kind + " [OPTIONS] --role ROLE", Short: short, Args: cli.NoArgs,
		Long: short + ".\n\nA token must match all claims. Repeat an option to allow several values, or use * for any text.\n" + more,
	}
	flags := cmd.Flags()
	claim := func(flag, name, prefix, usage string) {
		flags.Func(flag, usage, func(value string) error {
			name := name
			if name == "" {
				name, value, _ = strings.Cut(value, "=")
			} else if name == "ref" {
				req.Claims["ref_type"] = []string{flag}
			}
			if value == "" {
				return fmt.Errorf("%s needs a value", name)
			}
			req.Claims[name] = append(req.Claims[name], prefix+strings.TrimPrefix(value, prefix))
			return nil
		})
	}
	flags.StringVar(&req.Name, "name", "", "The trust's name (default: the type, and the repository or the role)")
	flags.StringVar(&req.Role, "role", "", "viewer, operator, deployer or admin")
	flags.StringArrayVar(&req.Stacks, "stack", nil, "Limit the role to this `stack`; repeat it for several (default all)")
	flags.DurationVar(&req.Lifetime, "lifetime", 0, "Time until a login expires (default 30m for jobs, 8h for people)")
	flags.StringVar(&req.Issuer, "issuer", "", "The `URL` of the issuer, unless it is github.com or gitlab.com")
	flags.StringVar(&req.CA, "issuer-ca", "", "A `file` with the certificates that verify the issuer")
	claim("claim", "", "", "Require a claim, as `NAME=VALUE`")
	var device, unverified bool
	repository, heads, tags := "repository", "refs/heads/", "refs/tags/"
	if kind == accessapi.TrustGitLab {
		repository, heads, tags = "project_path", "", ""
	}
	if kind == accessapi.TrustOIDC {
		flags.StringVar(&req.ClientID, "client-id", "", "The `ID` under which the issuer knows the cluster")
		flags.StringVar(&req.ClientSecret, "client-secret-file", "", "A `file` with the client's secret, or - for standard input")
		flags.StringSliceVar(&req.Scopes, "scope", nil, "Further scopes that the issuer needs to send the claims")
		claim("group", "groups", "", "Require this `group`")
		claim("email", "email", "", "Require this verified `address`, such as *@example.com")
		flags.BoolVar(&unverified, "unverified-email", false, "Let --email also match unverified addresses; only safe if admins set them")
		flags.BoolVar(&device, "device", false, "This trust and its client are for logins on another device, as Google needs it")
	} else {
		claim("repository", repository, "", "The repository's `path`, such as acme/shop")
		claim("branch", "ref", heads, "Require this `branch`")
		claim("tag", "ref", tags, "Require this `tag`")
		cmd.MarkFlagsMutuallyExclusive("branch", "tag")
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := cmp.Or(rejectEmpty(flags, "issuer", "issuer-ca", "lifetime", "client-secret-file"), load(dockerCLI, &req.CA), load(dockerCLI, &req.ClientSecret)); err != nil {
			return err
		}
		if device {
			req.Type = accessapi.TrustDevice
		}
		if unverified && (req.Claims["email"] == nil || req.Claims["email_verified"] != nil) {
			return errors.New("--unverified-email needs --email, and no --claim email_verified")
		} else if unverified {
			req.Claims["email_verified"] = []string{"true", "false"}
		}
		req.Name = cmp.Or(req.Name, req.Type+"-"+path.Base(cmp.Or(cmp.Or(req.Claims[repository]...), req.Role)))
		return addTrust(cmd.Context(), dockerCLI, req)
	}
	return cmd
}

// rejectEmpty keeps an unset variable of the shell from selecting a default, such as gitlab.com.
func rejectEmpty(flags *pflag.FlagSet, names ...string) error {
	for _, name := range names {
		if f := flags.Lookup(name); flags.Changed(name) && f.Value.String() == f.DefValue {
			return fmt.Errorf("--%s cannot be empty or zero", name)
		}
	}
	return nil
}

// load replaces the name of a file, or "-", with its text.
func load(dockerCLI command.Cli, value *string) (err error) {
	var data []byte
	name := *value
	switch name {
	case "":
		return nil
	case "-":
		name = "standard input"
		data, err = input.ReadAtMost(dockerCLI.In(), name, input.MaxFile)
	default:
		data, err = input.ReadFile(name)
	}
	data, invalid := input.DecodeText(name, data)
	if *value = strings.TrimSpace(string(data)); *value == "" {
		return cmp.Or(err, invalid, fmt.Errorf("%s is empty", name))
	}
	return err
}

func addTrust(ctx context.Context, dockerCLI command.Cli, req accessapi.AddTrust) error {
	out, err := accessapi.CreateTrust.Call(ctx, meshapi.New(dockerCLI.Client()), req)
	if err != nil {
		return err
	}
	login := "meshctl access login HOST --ca FILE"
	if ca, _ := pem.Decode([]byte(out.CA)); ca != nil && len(out.Hosts) > 0 {
		login = fmt.Sprintf("meshctl access login %s --fingerprint %s", quote(out.Hosts[0]), fingerprint(ca.Bytes))
	} else {
		out.Warnings = append(out.Warnings, `meshctl can only log in after "meshctl swarm update --api :2376"; "meshctl access ca" then prints the FILE`)
	}
	for _, text := range out.Warnings {
		fmt.Fprintln(dockerCLI.Err(), "WARNING:", terminal.Printable(text))
	}
	next := fmt.Sprintf("Allow the redirect URL %s at the issuer. People then run", redirectURL(defaultCallbackPort))
	switch req.Type {
	case accessapi.TrustDevice:
		next, login = "People run", login+" --device"
	case accessapi.TrustGitHub:
		next, login = `A job with the permission "id-token: write" runs`, login+" --audience "+out.Cluster
	case accessapi.TrustGitLab:
		next = fmt.Sprintf(`A job with "id_tokens: {%s: {aud: %s}}" runs`, tokenVariable, out.Cluster)
	}
	r := rowOf(report.Credential{Stacks: req.Stacks})
	text := fmt.Sprintf("Added %s as %s of %s.\n%s:\n\n  eval \"$(%s)\"\n", req.Name, req.Role, r.Stacks, next, login)
	_, err = fmt.Fprint(dockerCLI.Out(), terminal.PrintableLines(text))
	return err
}
