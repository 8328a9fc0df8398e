// Package input reads the files that a user names, up to a limit and in the encodings of common editors. A file may be a pipe, such as
// a shell's <(command), which can be read only once. Docker's commands then get a copy in memory.
package input

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// MaxFile is the maximum size of a file in bytes. Managers accept secrets of 500 KiB and configs of 1,000 KiB.
const MaxFile = 8 << 20

// ErrTooLarge means that the input exceeds its limit.
var ErrTooLarge = errors.New("larger than")

// ReadAtMost reads r up to limit bytes. name is used in errors.
func ReadAtMost(r io.Reader, name string, limit int64) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err == nil && int64(len(text)) > limit {
		return nil, fmt.Errorf("%s is %w %d KiB", name, ErrTooLarge, limit>>10)
	}
	return text, err
}

// ReadFile reads a file or pipe of at most MaxFile bytes.
func ReadFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadAtMost(f, name, MaxFile)
}

// DecodeText returns the text of a file in UTF-8 without a byte order mark. Editors on Windows
// and PowerShell write UTF-16 and byte order marks. Other encodings cannot be detected, so they
// are rejected with the line number. If all lines end with a carriage return, as on old Macs, the
// line ends are converted, because most readers would treat the text as one line.
func DecodeText(name string, data []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	text = bytes.TrimLeft(text, "\ufeff") // some programs write a second one
	for line, rest := 1, text; len(rest) > 0; {
		r, size := utf8.DecodeRune(rest)
		switch {
		case r == utf8.RuneError && size == 1:
			return nil, fmt.Errorf("%s:%d: the byte 0x%02x is not valid UTF-8: the file is in another encoding, save it as UTF-8", name, line, rest[0])
		case r == 0:
			return nil, fmt.Errorf("%s:%d: the file is not text, or in UTF-16 without a byte order mark: save it as UTF-8", name, line)
		case r == '\n':
			line++
		}
		rest = rest[size:]
	}
	if !bytes.Contains(text, []byte("\n")) {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	return text, nil
}

// MaxPassphrase limits the size of a passphrase in bytes.
const MaxPassphrase = 4 << 10

// IsPipe reports whether a file is a pipe or a terminal, which can be read only once.
func IsPipe(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeCharDevice) != 0
}
