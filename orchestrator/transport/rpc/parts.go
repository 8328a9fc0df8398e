package rpc

import "io"

// Parts is an encoded message that consists of several parts. Large parts are not copied, so that many messages can
// contain the same data.
type Parts struct {
	list []part
	size int
}

type part struct {
	data []byte
	// own says that data belongs to this message and may be appended to.
	own bool
}

// smallPart is the size up to which shared parts are copied, because that costs less than a separate write.
const smallPart = 4 << 10

// Size returns the size of the message so far, in bytes.
func (p *Parts) Size() int { return p.size }

// Add adds text to the message.
func (p *Parts) Add(text string) {
	p.size += len(text)
	if last := len(p.list) - 1; last >= 0 && p.list[last].own {
		p.list[last].data = append(p.list[last].data, text...)
		return
	}
	p.list = append(p.list, part{data: []byte(text), own: true})
}

// AddElements adds elements to the JSON array or object that the message ends in, after a comma unless they are the first.
// text must not be modified any more.
func (p *Parts) AddElements(text []byte) {
	if len(text) == 0 {
		return
	}
	if last := p.list[len(p.list)-1].data; last[len(last)-1] != '{' && last[len(last)-1] != '[' {
		p.Add(",")
	}
	if len(text) <= smallPart {
		p.Add(string(text))
		return
	}
	p.size += len(text)
	p.list = append(p.list, part{data: text})
}

// writeTo writes the message.
func (p *Parts) writeTo(w io.Writer) error {
	for _, part := range p.list {
		if _, err := w.Write(part.data); err != nil {
			return err
		}
	}
	return nil
}
