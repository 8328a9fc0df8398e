package cluster

import (
	"bufio"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// magic is the beginning of each backup, without the version.
const magic = "meshd backup "

// Errors of files that cannot be restored.
var (
	// ErrForeign is returned if a file is not a backup, or has a newer format version.
	ErrForeign = errors.New("not a backup that this version of meshd can read")
	// ErrDamaged is returned if a file is incomplete or was changed.
	ErrDamaged = errors.New("the backup is damaged or incomplete")
)

// Info describes a backup.
type Info struct {
	Time    time.Time
	Cluster string
	// Meshd is the version of the program that wrote the backup.
	Meshd string `json:",omitempty"`
	// Index is the raft index of the state.
	Index uint64
	// Locked reports whether managers need the unlock key when they start.
	Locked                                             bool `json:",omitempty"`
	Nodes, Services, Tasks, Networks, Secrets, Configs int
}

// Write writes a backup of the current state.
func Write(w io.Writer, s *store.Store, meshd string) error {
	snapshot := s.Snapshot()
	info := describe(s)
	info.Time, info.Meshd = time.Now().UTC().Truncate(time.Second), meshd
	var level store.Level
	s.View(func(v *store.View) { level = v.Level() }) // not below that of the snapshot
	if _, err := fmt.Fprintf(w, "%s%d\n", magic, level); err != nil {
		return err
	}
	z := gzip.NewWriter(w)
	if err := json.NewEncoder(z).Encode(info); err != nil {
		return err
	}
	if err := snapshot(z); err != nil {
		return err
	}
	return z.Close()
}

// describe returns the fields of Info that are derived from the state.
func describe(s *store.Store) (info Info) {
	s.View(func(v *store.View) {
		info = Info{
			Index: v.Index(), Nodes: v.NodeCount(), Services: len(v.Services()), Tasks: len(v.Tasks()),
			Networks: len(v.Networks()), Secrets: len(v.Secrets()), Configs: len(v.Configs()),
		}
		if c := v.Cluster(); c != nil {
			info.Cluster, info.Locked = c.ID, c.UnlockKey != ""
		}
	})
	return info
}

// maxInfo limits the size of an encoded Info in bytes.
const maxInfo = 64 << 10

// maxInflation limits the compression ratio, so that a small file cannot exhaust memory. A cluster with many identical tasks
// reaches only about 30, since each task has unique IDs.
const maxInflation = 200

// countingReader counts the bytes that were read from it.
type countingReader struct {
	io.Reader
	n int64
}

// Read implements io.Reader.
func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.n += int64(n)
	return n, err
}

// limitedReader reads decompressed data, and fails if the compression ratio exceeds maxInflation.
type limitedReader struct {
	countingReader
	file *countingReader
}

// Read implements io.Reader.
func (l *limitedReader) Read(p []byte) (int, error) {
	n, err := l.countingReader.Read(p)
	if l.n > maxInflation*l.file.n {
		return 0, fmt.Errorf("its content is more than %d times larger than the file", maxInflation)
	}
	return n, err
}

// Read reads a backup to its end and checks it.
func Read(r io.Reader) (Info, *store.Store, error) {
	file := &countingReader{Reader: r}
	in := bufio.NewReaderSize(file, maxInfo)
	line, err := in.Peek(len(magic))
	if string(line) != magic {
		if err != nil && !errors.Is(err, io.EOF) {
			return Info{}, nil, err
		}
		return Info{}, nil, ErrForeign
	}
	line, err = in.ReadSlice('\n')
	if err != nil {
		return Info{}, nil, damaged(err)
	}
	written := string(line[len(magic) : len(line)-1])
	if n, err := strconv.ParseUint(written, 10, 16); err != nil || store.Level(n) < store.Oldest || store.Level(n) > store.Capability {
		return Info{}, nil, fmt.Errorf("%w: its format has version %.20q, this version of meshd reads up to %d", ErrForeign, written, store.Capability)
	}
	info, state, err := readBody(in, file)
	if err != nil {
		return Info{}, nil, damaged(err)
	}
	return info, state, nil
}

// readBody reads what follows the first line. file counts the compressed bytes.
func readBody(in *bufio.Reader, file *countingReader) (info Info, state *store.Store, err error) {
	z, err := gzip.NewReader(in)
	if err != nil {
		return info, nil, err
	}
	z.Multistream(false)
	content := &limitedReader{countingReader{Reader: z}, file}
	body := bufio.NewReaderSize(content, maxInfo)
	line, err := body.ReadSlice('\n')
	if err == nil {
		err = json.Unmarshal(line, &info)
	}
	if err != nil {
		return info, nil, err
	}
	state = store.New()
	if err := state.Restore(body); err != nil {
		return info, nil, err
	}
	if _, err := io.Copy(io.Discard, content); err != nil { // the checksum is at the end
		return info, nil, err
	}
	if _, err := in.ReadByte(); !errors.Is(err, io.EOF) {
		return info, nil, errors.Join(err, errors.New("data follows its end"))
	}
	if have := describe(state); have.Cluster == "" || have.Cluster != info.Cluster {
		return info, nil, fmt.Errorf("it describes the swarm %q, and contains %q", info.Cluster, have.Cluster)
	}
	return info, state, nil
}

// damaged returns ErrDamaged with the cause.
func damaged(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it ends too early", ErrDamaged)
	}
	return fmt.Errorf("%w: %w", ErrDamaged, err)
}
