package send

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
)

// Message is a group of news. Targets of the kind JSON get it as it is.
type Message struct {
	ID, Cluster string
	Time        time.Time
	Items       []Item
	// Omitted is the number of further items, for which there was no room.
	Omitted int `json:",omitempty"`
}

// Events of items.
const (
	Opened   = "opened"
	Worse    = "worse"
	Reminder = "reminder"
	Closed   = "closed"
	Deploy   = "deploy"
	Test     = "test"
)

// Item is news about one problem or deploy.
type Item struct {
	Event string
	// Problem is the ID of the problem.
	Problem                                 string    `json:",omitempty"`
	Severity, Check, Reason, Subject, Stack string    `json:",omitempty"`
	Since                                   time.Time `json:",omitzero"`
	// Text names the subject. Readers see it after a word for the event, such as "Resolved".
	Text   string
	Advice string `json:",omitempty"`
	// Lines are what a container has printed.
	Lines []string `json:",omitempty"`
}

// maxLines is the number of log lines that the text of an item shows at most.
const maxLines = 20

// Ranks of items. Readers see the lowest first.
const (
	rankError = iota
	rankWarning
	rankOther
)

func (i Item) rank() int {
	switch {
	case i.Event != Closed && i.Severity == "error":
		return rankError
	case i.Event != Closed && i.Severity == "warning":
		return rankWarning
	default:
		return rankOther
	}
}

func (i Item) headline() string {
	word := map[string]string{Worse: "Worse", Reminder: "Still open", Closed: "Resolved", Deploy: "Deploy", Test: "Test"}[i.Event]
	if word == "" && i.rank() == rankError {
		word = "Error"
	}
	return cmp.Or(word, "Warning") + ": " + line(i.Text, 900)
}

// text returns a paragraph with the last lines of the log.
func (i Item) text(lines int) string {
	out := []string{i.headline()}
	if i.Advice != "" {
		out = append(out, "Next step: "+line(i.Advice, 500))
	}
	if i.Problem != "" {
		out = append(out, "Problem "+line(i.Problem, 100)+i.Since.UTC().Format(", began Jan 2 15:04 MST"))
	}
	cut := max(0, len(i.Lines)-lines)
	if cut > 0 {
		out = append(out, fmt.Sprintf("(%d of %d log lines left out)", cut, len(i.Lines)))
	}
	for _, l := range i.Lines[cut:] {
		out = append(out, "| "+line(l, 300))
	}
	return strings.Join(out, "\n")
}

// sorted returns the items with the most urgent first, so that those are not cut.
func (m Message) sorted() []Item {
	return slices.SortedStableFunc(slices.Values(m.Items), func(a, b Item) int { return a.rank() - b.rank() })
}

// sender has enough of the cluster's ID to tell clusters apart.
func (m Message) sender() string {
	return strings.TrimSpace(line(fmt.Sprintf("meshd %.8s", m.Cluster), 60))
}

// subject returns a summary in one line.
func (m Message) subject() string {
	s := "[" + m.sender() + "]"
	if len(m.Items) > 0 {
		s += " " + line(m.sorted()[0].headline(), 100)
	}
	if more := len(m.Items) + m.Omitted - 1; more > 0 {
		s += fmt.Sprintf(" (and %d more)", more)
	}
	return s
}

// text returns the message in at most limit bytes, which are never fewer than the characters that a service counts. It leaves out log
// lines first, and then items. escapes are pairs of a text and its replacement.
func (m Message) text(limit int, escapes ...string) string {
	const moreFormat = "%d more did not fit. To see all problems, run: meshctl problem ls\n\n"
	escape, items := strings.NewReplacer(escapes...).Replace, m.sorted()
	footer := escape("From " + m.sender())
	room := limit - len(footer) - len(moreFormat) - 20 // for the number
	for lines := maxLines; ; lines /= 2 {
		var b strings.Builder
		left := len(items)
		for _, item := range items {
			paragraph := escape(item.text(lines))
			if lines == 0 {
				paragraph = clip(paragraph, room-2)
			}
			if b.Len()+len(paragraph)+2 > room {
				break
			}
			b.WriteString(paragraph + "\n\n")
			left--
		}
		if left > 0 && lines > 0 {
			continue
		}
		if left += m.Omitted; left > 0 {
			fmt.Fprintf(&b, moreFormat, left)
		}
		return b.String() + footer
	}
}

// line returns text as one line of valid UTF-8 without control characters, in at most limit bytes.
func line(text string, limit int) string {
	return clip(strings.Map(func(r rune) rune {
		if !unicode.IsGraphic(r) {
			return ' '
		}
		return r
	}, text), limit)
}

func clip(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit-3], "") + "..."
}
