package proxy

import (
	"bufio"
	"os"
	"strconv"
	"sync"
	"time"
)

// accessLog writes one line per request in the combined log format of Apache and nginx, followed by the host, the task and the
// duration in seconds.
type accessLog struct {
	path string

	mu   sync.Mutex
	file *os.File // nil while it cannot be opened
	w    *bufio.Writer
	err  error // why lines are lost
}

// logTo switches the access log to path. An empty path disables it.
func (p *Proxy) logTo(path string) {
	old := p.access.Load()
	if old != nil && old.path == path || old == nil && path == "" {
		return
	}
	var next *accessLog
	if path != "" {
		next = &accessLog{path: path}
		next.flush()
	}
	p.access.Store(next)
	if old != nil {
		old.flush()
	}
}

// flush writes buffered lines. If the file was renamed, for example by logrotate, it opens a new one.
func (l *accessLog) flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file != nil {
		if l.err = l.w.Flush(); l.err != nil {
			l.w.Reset(l.file) // bufio.Writer errors are sticky
		}
		there, terr := os.Stat(l.path)
		own, oerr := l.file.Stat()
		if terr == nil && oerr == nil && os.SameFile(there, own) {
			return
		}
		l.file.Close()
	}
	if l.file, l.err = os.OpenFile(l.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640); l.err == nil {
		l.w = bufio.NewWriterSize(l.file, bufferSize)
	}
}

// problem returns why lines are lost, or nil.
func (l *accessLog) problem() error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

func (l *accessLog) write(x *exchange, took time.Duration) {
	r := x.request
	line := make([]byte, 0, 512)
	line = append(line, x.client.String()...)
	line = append(line, " - "...)
	line = appendWord(line, x.user)
	line = x.start.AppendFormat(append(line, " ["...), "02/Jan/2006:15:04:05 -0700")
	line = append(line, "] \""...)
	line = appendText(append(appendText(line, r.Method), ' '), r.RequestURI)
	line = append(appendText(append(line, ' '), r.Proto), "\" "...)
	line = strconv.AppendInt(line, int64(x.status), 10)
	line = strconv.AppendInt(append(line, ' '), x.written, 10)
	for _, text := range []string{r.Referer(), r.UserAgent()} {
		line = append(line, " \""...)
		if text == "" {
			text = "-"
		}
		line = append(appendText(line, text), '"')
	}
	line = appendWord(append(line, ' '), x.host)
	task := ""
	if x.backend != nil {
		task = x.backend.name
	}
	line = appendWord(append(line, ' '), task)
	line = strconv.AppendFloat(append(line, ' '), took.Seconds(), 'f', 6, 64)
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
