package logs

import (
	"bytes"
	"encoding/binary"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
)

// Pattern is a regular expression for lines. A nil Pattern matches all lines.
//
// Package regexp is many times slower than decompression. So it only gets the lines with a word that the expression requires.
type Pattern struct {
	re *regexp.Regexp
	// Each match contains one of the words, unless there are none. With fold, their ASCII letters are in lower case.
	words []string
	fold  bool
}

// Compile returns the Pattern for an expression, or nil if that is empty.
func Compile(expr string) (*Pattern, error) {
	if expr == "" {
		return nil, nil
	}
	p := &Pattern{}
	return p, p.UnmarshalText([]byte(expr))
}

// MarshalText implements encoding.TextMarshaler.
func (p *Pattern) MarshalText() ([]byte, error) { return p.re.MarshalText() }

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *Pattern) UnmarshalText(expr []byte) error {
	tree, err := syntax.Parse(string(expr), syntax.Perl)
	if err != nil {
		return err
	}
	if p.words = p.required(tree); p.fold && p.words != nil {
		for i, word := range p.words {
			p.words[i] = string(lower([]byte(word), nil))
		}
		p.words = append(p.words, "\u212a", "\u017f") // Unicode folds these to k and s
	}
	p.re, err = regexp.Compile(string(expr))
	return err
}

// required returns words of which each match of re contains one, or nil if it knows none.
func (p *Pattern) required(re *syntax.Regexp) (words []string) {
	switch re.Op {
	case syntax.OpLiteral:
		fold := re.Flags&syntax.FoldCase != 0
		if word := string(re.Rune); !strings.ContainsFunc(word, func(r rune) bool { return r == '\ufffd' || fold && r > 127 }) {
			words, p.fold = []string{word}, p.fold || fold
		}
	case syntax.OpCapture, syntax.OpPlus:
		return p.required(re.Sub[0])
	case syntax.OpConcat:
		for _, sub := range re.Sub {
			if w := p.required(sub); w != nil && (words == nil || shortest(w) > shortest(words)) {
				words = w
			}
		}
	case syntax.OpAlternate:
		for _, sub := range re.Sub {
			w := p.required(sub)
			if w == nil {
				return nil
			}
			words = append(words, w...)
		}
	default:
	}
	return words
}

func shortest(words []string) int {
	return len(slices.MinFunc(words, func(a, b string) int { return len(a) - len(b) }))
}

// lower changes only ASCII letters, so that all offsets stay the same. It handles eight bytes at a time.
func lower(text, buffer []byte) []byte {
	const each = 0x0101010101010101
	out := append(append(buffer[:0], text...), make([]byte, 7)...)
	for rest := out; len(rest) >= 8; rest = rest[8:] {
		v := binary.LittleEndian.Uint64(rest)
		ascii := v & (0x7f * each)
		upper := (ascii + (0x80-'A')*each) &^ (ascii + (0x7f-'Z')*each) &^ v & (0x80 * each)
		binary.LittleEndian.PutUint64(rest, v|upper>>2)
	}
	return out[:len(text)]
}

// Match reports whether a line matches, without its line ending.
func (p *Pattern) Match(line []byte) bool {
	return p == nil || p.re.Match(bytes.TrimRight(line, "\r\n"))
}

// Find returns the offsets of the matching lines of a text that ends with a newline. It may overwrite buffer, which can be nil.
func (p *Pattern) Find(text, buffer []byte) (starts []int) {
	words, in := []string{"\n"}, text
	if p != nil && p.words != nil {
		if words = p.words; p.fold {
			in = lower(text, buffer)
		}
	}
	for _, word := range words {
		rare := rarest(in, word)
		for end := 0; ; {
			i := index(in[end:], word, rare)
			if i < 0 {
				break
			}
			i += end
			start := bytes.LastIndexByte(in[:i], '\n') + 1
			if end = i + bytes.IndexByte(in[i:], '\n') + 1; p.Match(text[start:end]) {
				starts = append(starts, start)
			}
		}
	}
	slices.Sort(starts)
	return slices.Compact(starts)
}

// rarest returns the offset of the byte of word that is least frequent at the beginning of text.
func rarest(text []byte, word string) (at int) {
	var counts [256]int
	for _, b := range text[:min(len(text), 1024)] {
		counts[b]++
	}
	for i := range len(word) {
		if counts[word[i]] < counts[word[at]] {
			at = i
		}
	}
	return at
}

// index is like bytes.Index, which is slow if the first byte of the word is frequent. It looks for word[rare] instead.
func index(text []byte, word string, rare int) int {
	for at := 0; at+len(word) <= len(text); at++ {
		i := bytes.IndexByte(text[at+rare:len(text)-len(word)+rare+1], word[rare])
		if i < 0 {
			break
		}
		if at += i; string(text[at:at+len(word)]) == word {
			return at
		}
	}
	return -1
}
