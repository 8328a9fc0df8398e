// Package manual adds usage examples to meshctl's commands, and writes their man pages.
package manual

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meshd/meshd/cmd/version"
)

// Write writes the pages of cmd and its subcommands.
func Write(cmd *cobra.Command, dir string) error {
	for _, sub := range visibleCommands(cmd) {
		if err := Write(sub, dir); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(dir, pageName(cmd)+".1"), manualPage(cmd), 0o644)
}

// manualPage returns the page of one command, in the man macros of roff.
func manualPage(cmd *cobra.Command) []byte {
	var b bytes.Buffer
	built := version.Read()
	date, _, _ := strings.Cut(built.Time, "T")
	fmt.Fprintf(&b, ".TH %q 1 %q %q\n", strings.ToUpper(pageName(cmd)), date, "meshd "+built.Version)
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", roff(pageName(cmd)), roff(cmd.Short))
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.B %s\n", roff(cmd.UseLine()))
	fmt.Fprintf(&b, ".SH DESCRIPTION\n.nf\n%s\n.fi\n", roff(cmp.Or(cmd.Long, cmd.Short)))
	if subs := visibleCommands(cmd); len(subs) > 0 {
		b.WriteString(".SH COMMANDS\n")
		for _, sub := range subs {
			fmt.Fprintf(&b, ".TP\n.BR %s (1)\n%s\n", roff(pageName(sub)), roff(sub.Short))
		}
	}
	if cmd.HasAvailableLocalFlags() {
		b.WriteString(".SH OPTIONS\n")
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) { writeOption(&b, f) })
	}
	if cmd.Example != "" {
		fmt.Fprintf(&b, ".SH EXAMPLES\n.nf\n%s\n.fi\n", roff(cmd.Example))
	}
	above := "meshd (8)"
	if cmd.HasParent() {
		above = roff(pageName(cmd.Parent())) + " (1)"
	}
	fmt.Fprintf(&b, ".SH SEE ALSO\n.BR %s\n", above)
	return b.Bytes()
}

func writeOption(b *bytes.Buffer, f *pflag.Flag) {
	if f.Hidden {
		return
	}
	name, short := "--"+f.Name, ""
	if f.Shorthand != "" {
		short = "-" + f.Shorthand + ", "
	}
	value, usage := pflag.UnquoteUsage(f)
	fmt.Fprintf(b, ".TP\n\\fB%s\\fR \\fI%s\\fR\n%s\n", roff(short+name), roff(value), roff(usage))
}

// visibleCommands returns the subcommands that the help lists.
func visibleCommands(cmd *cobra.Command) []*cobra.Command {
	var subs []*cobra.Command
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() && sub.Name() != "help" {
			subs = append(subs, sub)
		}
	}
	return subs
}

// pageName returns the name of the manual page: "man meshctl service create" and "man meshctl-service-create" both find it.
func pageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// roff escapes text: "-" is a minus sign that can be copied, and no line begins a macro.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "\n.", "\n\\&.", "\n'", "\n\\&'").Replace(strings.TrimSpace(text))
	if strings.HasPrefix(text, ".") || strings.HasPrefix(text, "'") {
		return `\&` + text
	}
	return text
}
