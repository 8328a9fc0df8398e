package placeholder

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/template"
	"text/template/parse"
)

// maxNodes limits the values, functions and other parts of a template. The most expensive part
// compares two secrets or configs, which takes some hundred microseconds.
const maxNodes = 10_000

// maxAllNodes limits the parts of all templates of a task together.
const maxAllNodes = 10 * maxNodes

// errNotPlain is returned if the template of a hostname contains more than text and values.
var errNotPlain = errors.New("only values such as {{.Task.Slot}} can be used, and join, lower and upper")

// RefusedError describes why a template is not allowed. Except for the name of a function, it
// does not contain any text of the template.
type RefusedError struct {
	Line   int
	Reason string
}

// Error implements error.
func (e *RefusedError) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Reason) }

// allowed lists the functions of text/template that neither loop nor call others, and whose
// results are limited. The functions in Expander.functions are also allowed.
var allowed = []string{"and", "or", "not", "len", "index", "slice", "eq", "ne", "lt", "le", "gt", "ge"}

// Check parses a template without executing it. It returns an error if an Expander with lookups
// of these names would reject the template.
func Check(text string, lookups ...string) error {
	e := &Expander{lookups: map[string]Lookup{}}
	for _, name := range lookups {
		e.lookups[name] = nil
	}
	_, err := e.parse(text)
	return err
}

// parse parses a template and checks that its cost is limited.
func (e *Expander) parse(text string) (*template.Template, error) {
	funcs := e.functions()
	if strings.Count(text, "{{") > maxNodes { // the parser is recursive, so check this first
		return nil, &RefusedError{1, fmt.Sprintf("a template can have at most %d parts", maxNodes)}
	}
	t, err := template.New("").Option("missingkey=error").Funcs(funcs).Parse(text)
	if err != nil {
		return nil, err
	}
	c := checker{text: text, funcs: funcs}
	for _, one := range t.Templates() {
		if one != t {
			return nil, c.refuse(1, "templates cannot define other templates")
		}
	}
	if t.Tree == nil {
		return t, nil
	}
	err = c.check(t.Root)
	if e.nodes += c.nodes; err == nil && e.nodes > maxAllNodes {
		err = c.refuse(1, "the templates of a task can have at most %d parts together", maxAllNodes)
	}
	return t, err
}

// checker checks the nodes of a parsed template.
type checker struct {
	text  string
	funcs template.FuncMap
	nodes int
}

func (c *checker) refuse(line int, format string, args ...any) error {
	return &RefusedError{line, fmt.Sprintf(format, args...)}
}

// line returns the line number of a node, starting with 1.
func (c *checker) line(n parse.Node) int {
	return 1 + strings.Count(c.text[:min(int(n.Position()), len(c.text))], "\n")
}

func (c *checker) check(nodes ...parse.Node) error {
	for _, n := range nodes {
		if list, ok := n.(*parse.ListNode); ok && list == nil { // no {{else}}
			continue
		}
		if c.nodes++; c.nodes > maxNodes {
			return c.refuse(c.line(n), "a template can have at most %d parts", maxNodes)
		}
		if err := c.checkOne(n); err != nil {
			return err
		}
	}
	return nil
}

func (c *checker) checkOne(n parse.Node) error {
	switch n := n.(type) {
	case *parse.TextNode, *parse.CommentNode, *parse.DotNode, *parse.FieldNode, *parse.VariableNode,
		*parse.StringNode, *parse.NumberNode, *parse.BoolNode, *parse.NilNode:
		return nil
	case *parse.ListNode:
		return c.check(n.Nodes...)
	case *parse.ActionNode:
		return c.check(n.Pipe)
	case *parse.IfNode:
		return c.check(n.Pipe, n.List, n.ElseList)
	case *parse.WithNode:
		return c.check(n.Pipe, n.List, n.ElseList)
	case *parse.ChainNode:
		return c.check(n.Node)
	case *parse.PipeNode:
		for _, command := range n.Cmds {
			if err := c.check(command.Args...); err != nil {
				return err
			}
		}
		return nil
	case *parse.IdentifierNode:
		if _, own := c.funcs[n.Ident]; own || slices.Contains(allowed, n.Ident) {
			return nil
		}
		return c.refuse(c.line(n), "templates cannot use %s", n.Ident)
	case *parse.RangeNode:
		return c.refuse(c.line(n), "templates cannot loop ({{range}})")
	}
	return c.refuse(c.line(n), "only values, functions, {{if}} and {{with}} can be used in templates")
}

// isPlain reports whether a template consists only of text and values.
func isPlain(t *template.Template) bool {
	if t.Tree == nil {
		return false
	}
	for _, n := range t.Root.Nodes {
		switch n := n.(type) {
		case *parse.TextNode, *parse.CommentNode:
		case *parse.ActionNode:
			if !isPlainPipe(n.Pipe) {
				return false
			}
		default:
			return false
		}
	}
	return true
}

func isPlainPipe(p *parse.PipeNode) bool {
	if len(p.Decl) > 0 {
		return false
	}
	for _, c := range p.Cmds {
		for _, arg := range c.Args {
			switch arg := arg.(type) {
			case *parse.FieldNode, *parse.StringNode, *parse.NumberNode:
			case *parse.IdentifierNode:
				switch arg.Ident {
				case "join", "lower", "upper", "index":
				default:
					return false
				}
			default:
				return false
			}
		}
	}
	return true
}
