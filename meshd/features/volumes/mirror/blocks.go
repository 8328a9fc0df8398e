package mirror

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"runtime"
	"slices"
	"sync"
)

const (
	// A block has between 1<<minBlockBits bytes, which is a page of PostgreSQL, and 1<<maxBlockBits.
	minBlockBits, maxBlockBits = 13, 20
	// chunkSize is the most data that is read or sent at once.
	chunkSize = 1 << maxBlockBits
	// maxReaders chunks are read at the same time.
	maxReaders = 4
	sumSize    = 16
)

// sum is the checksum of a block, or zero for a hole. It is GMAC with a random key for each copy, which is several times as fast as
// SHA-256. Containers see neither the key nor the sums, so they cannot make two blocks collide.
type sum [sumSize]byte

// chunk is a run of blocks. Only the last block of a file can be short.
type chunk struct {
	offset     int64
	data, sums []byte
}

// hasher reads files in chunks.
type hasher struct {
	mac    cipher.AEAD
	nonce  []byte
	chunks []chunk
}

func newHasher(key []byte) (*hasher, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	mac, err := cipher.NewGCM(block)
	if err != nil {
		return nil, err
	}
	return &hasher{mac, make([]byte, mac.NonceSize()), make([]chunk, min(maxReaders, runtime.GOMAXPROCS(0)))}, nil
}

// read calls visit in order for all blocks of 1<<bits bytes that have data.
func (h *hasher) read(ctx context.Context, f *File, bits uint8, visit func(*chunk) error) error {
	batch, mask := h.chunks[:0], int64(1)<<bits-1
	for offset := int64(0); offset < f.Size; {
		e := f.dataFrom(offset)
		if e.Length == 0 {
			break
		}
		end := min((e.end()-1)|mask, f.Size-1) + 1
		for offset = e.Offset &^ mask; offset < end; {
			if len(batch) == len(h.chunks) {
				if err := h.readBatch(ctx, f, bits, batch, visit); err != nil {
					return err
				}
				batch = batch[:0]
			}
			batch = batch[:len(batch)+1]
			c, n := &batch[len(batch)-1], min(chunkSize, end-offset)
			c.offset, c.data = offset, slices.Grow(c.data[:0], int(n))[:n]
			offset += n
		}
	}
	return h.readBatch(ctx, f, bits, batch, visit)
}

func (h *hasher) readBatch(ctx context.Context, f *File, bits uint8, batch []chunk, visit func(*chunk) error) error {
	if len(batch) == 0 || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	var errs [maxReaders]error
	var readers sync.WaitGroup
	for i := 1; i < len(batch); i++ {
		readers.Go(func() { errs[i] = h.fill(f, bits, &batch[i]) })
	}
	errs[0] = h.fill(f, bits, &batch[0])
	readers.Wait()
	err := errors.Join(errs[:]...)
	for i := 0; err == nil && i < len(batch); i++ {
		err = visit(&batch[i])
	}
	return err
}

func (h *hasher) fill(f *File, bits uint8, c *chunk) error {
	if _, err := f.ReadAt(c.data, c.offset); err != nil {
		return err
	}
	c.sums = slices.Grow(c.sums[:0], chunkSize>>minBlockBits*sumSize)
	for block := range slices.Chunk(c.data, 1<<bits) {
		c.sums = h.mac.Seal(c.sums, h.nonce, nil, block)
	}
	return nil
}
