package restic

import (
	"bytes"
	"encoding/json"
	"errors"
	"os/exec"
	"slices"
	"strings"

	"github.com/meshd/meshd/orchestrator/protocol"
)

// Errors that restic tells by its exit code.
var (
	// ErrIncomplete means that a snapshot was made, but lacks files that could not be read.
	ErrIncomplete   = errors.New("some files could not be read")
	ErrNoRepository = errors.New("the repository does not exist")
	ErrLocked       = errors.New("the repository is locked")
	ErrPassword     = errors.New("the password does not open the repository")
)

const (
	// maxLine limits a line of output, and maxProblem what an error quotes of it, in bytes.
	maxLine, maxProblem = 64 << 10, 300
	maxProblems         = 3
)

// message is a line of restic's output.
type message struct {
	Type    string `json:"message_type"`
	Message string
	Error   struct{ Message string }

	Total    int64 `json:"total_bytes"`
	Read     int64 `json:"bytes_done"`
	Restored int64 `json:"bytes_restored"`
	Skipped  int64 `json:"bytes_skipped"`
	Entries  int64 `json:"total_files"`

	Snapshot string `json:"snapshot_id"`
	Size     int64  `json:"total_bytes_processed"`
	Files    int64  `json:"total_files_processed"`
	Added    int64  `json:"data_added_packed"`
}

// isError reports whether a line says that restic has given up on a file.
func isError(line []byte) bool {
	var m message
	return json.Unmarshal(line, &m) == nil && m.Type == "error"
}

// lines is a writer that calls each for every line, cut to maxLine.
type lines struct {
	each func([]byte)
	line []byte
}

func (l *lines) Write(p []byte) (int, error) {
	for part := range bytes.Lines(p) {
		l.line = append(l.line, part[:min(len(part), maxLine-len(l.line))]...)
		if part[len(part)-1] == '\n' {
			l.each(l.line)
			l.line = l.line[:0]
		}
	}
	return len(p), nil
}

// problems keeps restic's first complaints, which have the cause, and its last one, which has the result.
type problems []string

func (p *problems) add(line []byte) {
	text := string(line)
	if m := (message{}); json.Unmarshal(line, &m) == nil {
		text = m.Message + m.Error.Message
	}
	text, _, _ = strings.Cut(text, "\ngithub.com/") // a stack trace
	text = strings.Join(strings.Fields(strings.TrimPrefix(text, "Fatal: ")), " ")
	if text = protocol.Printable(text); len(text) > maxProblem { // the reason follows the path
		text = strings.ToValidUTF8(text[:maxProblem/2]+"..."+text[len(text)-maxProblem/2:], "")
	}
	if text != "" && !slices.Contains(*p, text) {
		*p = append((*p)[:min(len(*p), maxProblems-1)], text)
	}
}

// explain adds the problems to the error of the process.
func (p *problems) explain(err error) error {
	f := &failure{causes: []error{err}}
	texts := *p
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok || !exit.Exited() || len(texts) == 0 {
		texts = append(texts, err.Error())
	} else if known := map[int]error{3: ErrIncomplete, 10: ErrNoRepository, 11: ErrLocked, 12: ErrPassword}[exit.ExitCode()]; known != nil {
		f.causes = append(f.causes, known)
	}
	f.text = "restic: " + strings.Join(texts, "; ")
	return f
}

type failure struct {
	text   string
	causes []error
}

func (f *failure) Error() string   { return f.text }
func (f *failure) Unwrap() []error { return f.causes }
