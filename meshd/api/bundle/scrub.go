package bundle

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/redact"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

var (
	// quotedOutput matches a message from the point where it quotes what a task has printed.
	quotedOutput = regexp.MustCompile(`(?s)(` + regexp.QuoteMeta(agent.ErrUnhealthy.Error()) + `|` + tasklife.LeftUnhealthy + `|` +
		regexp.QuoteMeta(label.BackupBefore) + `|\boutput)(: exit code \d+)?[:,] .*`)
	// quotedCommand matches a whole command that the runtime has taken for the name of a program.
	quotedCommand = regexp.MustCompile(`(?s)(exec: \\*"[^\s"\\=]*)([\s=]|\\+[nt]).*`)
	// keys may be in the query of a URL, and in the rules of Traefik.
	keys = regexp.MustCompile(`(\?[\w.-]+=)\S+|\b((?:Header|Query)\w*\().*`)
	// swarmToken matches join tokens and unlock keys.
	swarmToken = regexp.MustCompile(`SWM(TKN|KEY)-[\w+/=-]+`)
	// The values of other labels are hidden, and so are those that have commands.
	publicLabel   = regexp.MustCompile(`^(mesh|traefik|com\.docker)\.`)
	commandLabels = []string{label.PreStart, label.BackupBefore, label.Primary, label.ImageFacts}
)

// minPrivate is the length from which a value is searched in messages. Shorter ones, such as "true", would match by chance.
const minPrivate = 8

// privateValues collects secrets, arguments and the values of variables. Errors of the engine may quote them.
type privateValues struct{ values, names []string }

func (p *privateValues) add(values ...string) {
	for _, v := range values {
		if v = strings.TrimSpace(v); len(v) >= minPrivate {
			p.values = append(p.values, v, escaped(v), escaped(escaped(v))) // in an error, and that in the log
		}
	}
}

func escaped(text string) string {
	quoted := strconv.Quote(text)
	return quoted[1 : len(quoted)-1]
}

func (p *privateValues) addTemplate(service string, t *swarm.TaskSpec) {
	c := t.ContainerSpec
	if c == nil {
		return
	}
	p.names = append(p.names, service, c.Image)
	for _, variable := range c.Env {
		_, value, _ := strings.Cut(variable, "=")
		p.add(value)
	}
	for i, word := range slices.Concat(c.Command, c.Args) {
		if i > 0 || strings.ContainsAny(word, " =") {
			p.add(word)
		}
	}
}

func (p *privateValues) addStored(v *store.View) {
	for _, s := range v.Services() {
		for _, version := range v.SpecsOf(s.ID) {
			p.addTemplate(s.Spec.Name, &version.Template)
		}
	}
	for _, s := range v.Secrets() {
		p.add(string(s.Spec.Data))
	}
}

// scrubber returns a scrubber for the values. It spares those that are parts of names, such as "postgres": the gaps would reveal them.
func (p *privateValues) scrubber() scrubber {
	var pairs []string
	names := strings.Join(slices.Compact(p.names), " ")
	slices.Sort(p.values)
	for _, v := range slices.Backward(slices.Compact(p.values)) { // a value comes before its prefixes
		if !strings.Contains(names, v) {
			pairs = append(pairs, v, redact.Hidden)
		}
	}
	return scrubber{strings.NewReplacer(pairs...)}
}

// scrubber removes what is private from documents and messages.
type scrubber struct{ values *strings.Replacer }

func (s scrubber) message(text string) string {
	text = quotedOutput.ReplaceAllString(text, "$1$2 "+redact.Hidden)
	text = quotedCommand.ReplaceAllString(text, "$1 "+redact.Hidden+`": no such program`)
	text = keys.ReplaceAllString(text, "$1$2"+redact.Hidden)
	return redact.Text(swarmToken.ReplaceAllString(s.values.Replace(text), redact.Hidden))
}

func (s scrubber) log(text string) string {
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = s.message(lines[i])
	}
	return strings.Join(lines, "\n")
}

func (s scrubber) json(value any) ([]byte, error) {
	data, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	var tree any
	in := json.NewDecoder(bytes.NewReader(data))
	in.UseNumber()
	if err := in.Decode(&tree); err != nil {
		return nil, err
	}
	var text bytes.Buffer
	out := json.NewEncoder(&text)
	out.SetIndent("", "  ")
	out.SetEscapeHTML(false)
	err = out.Encode(s.walk("", "", tree))
	return text.Bytes(), err
}

// walk scrubs the value of a field, which is in the field parent. The elements of a list count as its field.
func (s scrubber) walk(parent, field string, value any) any {
	switch value := value.(type) {
	case map[string]any:
		if value["Availability"] != nil { // the labels of a node explain placement
			return value
		}
		for key := range value {
			value[key] = s.walk(field, key, value[key])
		}
	case []any:
		for i := range value {
			value[i] = s.walk(parent, field, value[i])
		}
	case string:
		if value != "" {
			return s.text(parent, field, value)
		}
	}
	return value
}

func (s scrubber) text(parent, field, value string) string {
	switch {
	case parent == "Labels" && publicLabel.MatchString(field) && !slices.Contains(commandLabels, field):
		return s.message(redact.Label(field, value))
	case parent == "Options", parent == "DriverOpts":
		return redact.Option(field, value)
	case parent == "Labels", field == "Command", field == "Args", field == "Test", field == "Output":
		return redact.Hidden
	case field == "Env":
		name, _, _ := strings.Cut(value, "=")
		return name + "=" + redact.Hidden
	}
	return s.message(value)
}
