package proxy

import (
	"bufio"
	"net/http"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"time"
)

// accessLog is a buffered log file. Flush opens it. It has one line per request in the combined log format of Apache and nginx, followed by
// the host, the task and the duration in seconds.
type accessLog struct {
	Path string

	mu   sync.Mutex
	file *os.File // nil while it cannot be opened
	w    *bufio.Writer
	err  error // why lines are lost
}

// Flush writes buffered lines. If the file was renamed, for example by logrotate, it opens a new one.
func (l *accessLog) Flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file != nil {
		if l.err = l.w.Flush(); l.err != nil {
			l.w.Reset(l.file) // bufio.Writer errors are sticky
		}
		there, terr := os.Stat(l.Path)
		own, oerr := l.file.Stat()
		if terr == nil && oerr == nil && os.SameFile(there, own) {
			return
		}
		l.file.Close()
	}
	if l.file, l.err = os.OpenFile(l.Path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640); l.err == nil {
		l.w = bufio.NewWriterSize(l.file, 32<<10)
	}
}

// Problem returns why lines are lost, or nil.
func (l *accessLog) Problem() error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// accessEntry is what the proxy knows of a request when it has responded.
type accessEntry struct {
	Client           netip.Addr
	User, Host, Task string
	Start            time.Time
	Took             time.Duration
	Status           int
	Written          int64 // bytes of the response's body
}

// Write logs a request.
func (l *accessLog) Write(r *http.Request, e accessEntry) {
	line := make([]byte, 0, 512)
	line = append(line, e.Client.String()...)
	line = append(line, " - "...)
	line = appendWord(line, e.User)
	line = e.Start.AppendFormat(append(line, " ["...), "02/Jan/2006:15:04:05 -0700")
	line = append(line, "] \""...)
	line = appendText(append(appendText(line, r.Method), ' '), r.RequestURI)
	line = append(appendText(append(line, ' '), r.Proto), "\" "...)
	line = strconv.AppendInt(line, int64(e.Status), 10)
	line = strconv.AppendInt(append(line, ' '), e.Written, 10)
	for _, text := range []string{r.Referer(), r.UserAgent()} {
		line = append(line, " \""...)
		if text == "" {
			text = "-"
		}
		line = append(appendText(line, text), '"')
	}
	line = appendWord(append(line, ' '), e.Host)
	line = appendWord(append(line, ' '), e.Task)
	line = strconv.AppendFloat(append(line, ' '), e.Took.Seconds(), 'f', 6, 64)
	line = append(line, '\n')
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return
	}
	if l.w.Available() < len(line) { // another process may write to the file, too, so lines must stay whole
		_ = l.w.Flush()
	}
	_, _ = l.w.Write(line)
}

// appendWord appends text with spaces replaced by underscores, or "-" if text is empty.
func appendWord(line []byte, text string) []byte {
	if text == "" {
		return append(line, '-')
	}
	from := len(line)
	line = appendText(line, text)
	for i, c := range line[from:] {
		if c == ' ' {
			line[from+i] = '_'
		}
	}
	return line
}

// appendText appends untrusted text, escaped so that it cannot terminate a quoted field or a line.
func appendText(line []byte, text string) []byte {
	for i := range len(text) {
		if c := text[i]; c < ' ' || c >= 0x7f || c == '"' || c == '\\' {
			const digits = "0123456789abcdef"
			line = append(line, '\\', 'x', digits[c>>4], digits[c&15])
		} else {
			line = append(line, c)
		}
	}
	return line
}
