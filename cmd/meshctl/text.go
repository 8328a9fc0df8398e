package main

import (
	"bytes"
	"fmt"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// decodeText returns the text of a file in UTF-8 without a byte order mark. Editors on Windows
// and PowerShell write UTF-16 and byte order marks. Other encodings cannot be detected, so they
// are rejected with the line number. If all lines end with a carriage return, as on old Macs, the
// line ends are converted, because most readers would treat the text as one line.
func decodeText(name string, data []byte) ([]byte, error) {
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
