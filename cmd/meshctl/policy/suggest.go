package policy

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
	"github.com/meshd/meshd/orchestrator/label"
)

// suggest prints the labels that allow what a stack has done in audit mode or was refused, as a stack file. since is a duration, or empty.
func suggest(ctx context.Context, w, warnings io.Writer, c meshapi.Client, stack, since string) error {
	s, err := policyapi.Suggest.Query(url.Values{"stack": {stack}, "since": {since}}).Do(ctx, c)
	if err != nil {
		return err
	}
	_, err = io.WriteString(w, stackFile(s))
	for _, gap := range s.Gaps {
		fmt.Fprintln(warnings, "WARNING:", terminal.Printable(gap))
	}
	return err
}

func stackFile(s policyapi.Suggestion) string {
	const minute = "2006-01-02 15:04"
	var b strings.Builder
	if !s.Last.IsZero() {
		fmt.Fprintf(&b, "# Connections from %s to %s UTC.\n", s.First.UTC().Format(minute), s.Last.UTC().Format(minute))
	}
	b.WriteString("# If your stack file has a line \"version:\", the docker client needs it here too.\nservices:\n")
	for _, service := range s.Services {
		fmt.Fprintf(&b, "  %s:\n", scalar(service.Name))
		for _, note := range service.Notes {
			quoted := strconv.QuoteToASCII(note) // YAML has more line breaks than a terminal
			fmt.Fprintf(&b, "    # %s\n", quoted[1:len(quoted)-1])
		}
		mode := "deny"
		if service.Audit {
			mode = "audit"
		}
		fmt.Fprintf(&b, "    deploy:\n      labels:\n        %s: %s\n", label.Policy, mode)
		for _, l := range [][2]string{{label.AllowFrom, service.From}, {label.AllowTo, service.To}} {
			if !service.Audit || l[1] != "none" {
				fmt.Fprintf(&b, "        %s: %s\n", l[0], scalar(l[1]))
			}
		}
	}
	return b.String()
}

// scalar returns a text as YAML on one line, with quotes only if it needs them.
func scalar(text string) string {
	if plain, err := yaml.Marshal(text); err == nil && string(plain) == text+"\n" && terminal.Printable(text) == text {
		return text
	}
	return strconv.QuoteToASCII(text)
}
