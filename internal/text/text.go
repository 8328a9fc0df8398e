// Package text decodes text files that begin with a byte order mark, in UTF-8 or UTF-16.
package text

import (
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode removes a byte order mark, and converts UTF-16 with such a mark to UTF-8. Editors on Windows and PowerShell write both.
// Other data stays as it is.
func Decode(data []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // the decoders replace invalid input
	return text
}
