package composecmd

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose/projects"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/cmd/version"
)

// missingCommands has the advice for the commands of Compose that meshctl lacks.
var missingCommands = map[string]string{
	"attach":         `use "meshctl compose logs -f" or "meshctl compose exec"`,
	"commit export":  `use that command of docker on the node that "meshctl compose ps" names`,
	"convert":        `use "meshctl compose config"`,
	"create":         `"meshctl compose pull" and "build" prepare the images, and "up" creates the services`,
	"events":         `use "meshctl events"`,
	"images":         `use "meshctl compose ps" or "meshctl compose config --images"`,
	"kill":           `use "meshctl compose stop -t 0", or for a signal "meshctl compose exec SERVICE kill -HUP 1"`,
	"pause unpause":  `use "meshctl compose stop" and "start"`,
	"bridge publish": `it needs no cluster, so use "docker compose"`,
	"push":           `the nodes get built images without a registry; to publish one, use "docker push"`,
	"scale":          `use "meshctl compose up --scale SERVICE=NUMBER"`,
	"stats":          `use "meshctl service stats"`,
	"top":            `use "meshctl compose exec SERVICE ps"`,
	"volumes":        `use "meshctl volume ls --all-nodes"`,
	"wait":           `"meshctl compose run" returns the exit status of a service's command`,
	"watch":          `run "meshctl compose up --build" after a change`,
}

// missingFlags has the advice for flags. "=" marks those with a value, and "/" a shorthand.
var missingFlags = []struct{ command, flags, advice string }{
	{"up", "timeout/t=", `set stop_grace_period, or run "meshctl compose stop -t" first`},
	{"up", "no-start", `"meshctl compose pull" and "build" prepare the images`},
	{"up", "abort-on-container-exit abort-on-container-failure exit-code-from=", missingCommands["wait"]},
	{"up", "attach= no-attach= attach-dependencies no-log-prefix timestamps", `use "meshctl compose logs -f" afterwards`},
	{"up", "renew-anon-volumes/V", `run "meshctl compose rm -s -v" first`},
	{"up", "always-recreate-deps", "use --force-recreate, and name the dependencies"},
	{"up", "watch/w", missingCommands["watch"]},
	{"down", "rmi=", `use "docker image prune -a" on the nodes`},
	{"build", "push", missingCommands["push"]},
	{"run", "detach/d name=", `the container lasts only as long as this command; put a service in a profile, and start it with "up"`},
	{"run", "publish/p= service-ports/P use-aliases", `a one-off command gets no traffic; put a service in a profile, and start it with "up"`},
	{"run", "label/l= cap-add= cap-drop= env-from-file=", "set it in the file"},
	{"run", "pull=", `run "meshctl compose pull" first`},
	{"run", "remove-orphans", `use "meshctl compose up --remove-orphans"`},
}

// refusedFlag is a flag that fails with advice.
type refusedFlag string

func (f refusedFlag) String() string   { return "" }
func (f refusedFlag) Type() string     { return "string" }
func (f refusedFlag) Set(string) error { return errors.New("it is not supported: " + string(f)) }

// completeCompose adds the flags that all commands of Compose take, and advice for what is missing.
func completeCompose(cmd *cobra.Command) {
	for _, m := range missingFlags {
		for flag := range strings.FieldsSeq(m.flags) {
			name, short, _ := strings.Cut(strings.TrimSuffix(flag, "="), "/")
			f := dockercmd.Find(cmd.Commands(), m.command).Flags().VarPF(refusedFlag(m.advice), name, short, "")
			if f.Hidden = true; !strings.HasSuffix(flag, "=") {
				f.NoOptDefVal = "true"
			}
		}
	}
	flags := cmd.Flags()
	dryRun := flags.Bool("dry-run", false, "Only show what up would change")
	progress := flags.String("progress", "auto", progressUsage)
	ansi := flags.String("ansi", "auto", `Use colors and control characters: "auto" or "never"`)
	for _, sub := range cmd.Commands() {
		sub.PreRunE = func(*cobra.Command, []string) error { return passFlags(sub, *dryRun, *progress, *ansi) }
	}
	for names, advice := range missingCommands {
		for name := range strings.FieldsSeq(names) {
			cmd.AddCommand(&cobra.Command{Use: name, Hidden: true, DisableFlagParsing: true, RunE: func(*cobra.Command, []string) error {
				return fmt.Errorf("compose %s is not supported: %s", name, advice)
			}})
		}
	}
}

const progressUsage = `How to show builds, pulls and deploys: "auto", "tty", "plain" or "quiet"`

// passFlags gives a subcommand the flags that precede it.
func passFlags(cmd *cobra.Command, dryRun bool, progress, ansi string) (err error) {
	flags := cmd.Flags()
	if flags.Changed("progress") {
		progress = cmd.Flag("progress").Value.String()
	}
	switch {
	case !slices.Contains([]string{"auto", "tty", "plain", "quiet"}, progress):
		return fmt.Errorf("--progress: %q is not one of auto, tty, plain, quiet", progress)
	case ansi != "auto" && ansi != "never":
		return fmt.Errorf("--ansi: %q is not one of auto, never", ansi)
	case dryRun && !slices.Contains([]string{"up", "config", "ps", "ls", "logs", "port", "version"}, cmd.Name()):
		return fmt.Errorf(`compose %s has no dry run, and nothing was changed: only "up" has one`, cmd.Name())
	}
	quiet := progress == "quiet" && slices.Contains([]string{"up", "run", "build", "pull"}, cmd.Name())
	for name, on := range map[string]bool{"dry-run": dryRun, "quiet": quiet, "no-color": ansi == "never" || progress == "plain" && cmd.Name() != "logs"} {
		if on && flags.Lookup(name) != nil {
			err = cmp.Or(err, flags.Set(name, "true"))
		}
	}
	return err
}

func (c composeStack) ls() *cobra.Command {
	var o projects.ListOptions
	cmd := &cobra.Command{Use: "ls [OPTIONS]", Short: "List the projects and stacks that run", Args: cli.NoArgs, DisableFlagsInUseLine: true}
	cmd.Flags().BoolVarP(&o.All, "all", "a", false, "Also list stopped ones")
	cmd.Flags().BoolVarP(&o.Quiet, "quiet", "q", false, "Print only the names")
	cmd.Flags().StringVar(&o.Format, "format", "table", terminal.FormatUsage)
	filter := cmd.Flags().String("filter", "", "List only those that match name=PATTERN")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		pattern, found := strings.CutPrefix(cmp.Or(*filter, "name="), "name=")
		names, err := regexp.Compile(pattern)
		if err != nil || !found {
			return fmt.Errorf("--filter: %q is not name=PATTERN", *filter)
		}
		return projects.ListAll(cmd.Context(), c.cli, names, o)
	}
	return cmd
}

func (c composeStack) version() *cobra.Command {
	cmd := &cobra.Command{Use: "version [OPTIONS]", Short: "Print the version of meshctl", Args: cli.NoArgs, DisableFlagsInUseLine: true}
	short, format := cmd.Flags().Bool("short", false, "Print only the number"), cmd.Flags().StringP("format", "f", "pretty", `"pretty" or "json"`)
	cmd.RunE = func(*cobra.Command, []string) error {
		switch v := version.Read().Version; {
		case *short:
			fmt.Fprintln(c.cli.Out(), strings.TrimPrefix(v, "v"))
		case *format == "json":
			fmt.Fprintf(c.cli.Out(), "{\"version\":%q}\n", v)
		case *format == "pretty":
			fmt.Fprintln(c.cli.Out(), "meshctl compose version", v)
		default:
			return fmt.Errorf("--format: %q is not one of pretty, json", *format)
		}
		return nil
	}
	return cmd
}
