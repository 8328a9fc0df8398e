package protocol

import (
	"bytes"
	"slices"
)

// A task may have 44 MiB of secrets and configs. Large ones are sent in messages of their own, so that a manager holds only a small
// part of them in JSON for each session. They precede their tasks, so a session that breaks between the two changes nothing on the node.

// Sizes in bytes.
const (
	largeFile   = 16 << 10
	maxFilePart = 45 << 10
)

// FilePart is the next part of the data of a secret or config.
type FilePart struct {
	Key  string
	Data []byte
}

// CutFiles removes the data of large files from tasks, which may be nil. It returns each file once, in parts.
func CutFiles(tasks *Tasks) (parts []FilePart) {
	seen, mixed := map[string]bool{}, tasks.mixedFiles()
	tasks.eachFile(func(key string, data *[]byte) {
		if len(*data) < largeFile || mixed[key] {
			return
		}
		if !seen[key] {
			for part := range slices.Chunk(*data, maxFilePart) {
				parts = append(parts, FilePart{key, part})
			}
		}
		seen[key], *data = true, nil
	})
	return parts
}

// mixedFiles returns the keys of files of which the tasks have several versions. These stay in their tasks, because a key names no version.
func (t *Tasks) mixedFiles() map[string]bool {
	last, mixed := map[string][]byte{}, map[string]bool{}
	t.eachFile(func(key string, data *[]byte) {
		if other, found := last[key]; found && !bytes.Equal(other, *data) {
			mixed[key] = true
		}
		last[key] = *data
	})
	return mixed
}

// Files holds the files of one session until their tasks arrive.
type Files map[string][][]byte

// Receive undoes CutFiles. It keeps the part of a file that m has, or moves the files into the tasks of m.
func (f Files) Receive(m Message) {
	if m.File != nil {
		f[m.File.Key] = append(f[m.File.Key], m.File.Data)
	} else if m.Tasks != nil {
		m.Tasks.eachFile(func(key string, data *[]byte) {
			if parts, ok := f[key]; ok {
				*data = slices.Concat(parts...)
			}
		})
		clear(f)
	}
}

func (t *Tasks) eachFile(fn func(key string, data *[]byte)) {
	if t == nil {
		return
	}
	for _, a := range t.Set {
		for i, s := range a.Secrets {
			fn("secret/"+s.ID, &a.Secrets[i].Spec.Data)
		}
		for i, c := range a.Configs {
			fn("config/"+c.ID, &a.Configs[i].Spec.Data)
		}
	}
}
