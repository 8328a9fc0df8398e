package target

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha3"
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
	"slices"

	"github.com/restic/chunker"
	"golang.org/x/crypto/poly1305" //nolint:staticcheck // restic's format uses Poly1305-AES, which no AEAD offers
	"golang.org/x/crypto/scrypt"
)

// This file writes keys and configurations as "Repository Format" in restic's manual describes them. "restic init" would make each later
// run spend half a second on scrypt, also for a random password.

// The parameter N of scrypt, for a password that a user may have chosen and for a random one.
const (
	chosenCost = 1 << 16
	randomCost = 2
)

// key holds 32 bytes for AES-256, and then k and r of Poly1305-AES with 16 bytes each.
type key [64]byte

// derive returns an independent key.
func (k key) derive(purpose string) key {
	mac := hmac.New(sha512.New, k[:])
	mac.Write([]byte(purpose))
	return key(mac.Sum(nil))
}

// ciphers returns the key stream and the one-time key of Poly1305 for a nonce.
func (k key) ciphers(nonce []byte) (cipher.Stream, *[32]byte) {
	data, _ := aes.NewCipher(k[:32]) // fails only for other sizes
	mac, _ := aes.NewCipher(k[32:48])
	var once [32]byte
	copy(once[:], k[48:])
	mac.Encrypt(once[16:], nonce)
	return cipher.NewCTR(data, nonce), &once
}

// seal returns the encrypted JSON of a value.
func (k key) seal(value any) []byte {
	data, nonce := encode(value), make([]byte, aes.BlockSize)
	rand.Read(nonce)
	stream, once := k.ciphers(nonce)
	stream.XORKeyStream(data, data)
	var tag [poly1305.TagSize]byte
	poly1305.Sum(&tag, data, once)
	return slices.Concat(nonce, data, tag[:])
}

// open decrypts a file, or reports false if it is damaged or has another key.
func (k key) open(file []byte) ([]byte, bool) {
	end := len(file) - poly1305.TagSize
	if end < aes.BlockSize {
		return nil, false
	}
	data := slices.Clone(file[aes.BlockSize:end])
	stream, once := k.ciphers(file[:aes.BlockSize])
	if !poly1305.Verify((*[poly1305.TagSize]byte)(file[end:]), data, once) {
		return nil, false
	}
	stream.XORKeyStream(data, data)
	return data, true
}

// config returns the configuration of the repository with this master key. Its content depends only on the key, so it does no harm if
// two leaders create a repository at once.
func (k key) config() ([]byte, error) {
	seed, random := k.derive("chunks"), sha3.NewSHAKE256()
	_, _ = random.Write(seed[:]) // never fails
	polynomial, err := chunker.DerivePolynomial(random)
	return k.seal(map[string]any{"version": 2, "id": k.derive("id").fingerprint(), "chunker_polynomial": polynomial}), err
}

func (k key) fingerprint() string { return hash(k[:]) }

// passwordKey is the key that a password stands for.
type passwordKey struct {
	key
	salt [sha512.Size]byte
	cost int
}

func stretch(password, salt string, cost int) passwordKey {
	p := passwordKey{salt: sha512.Sum512([]byte(salt)), cost: cost}
	out, _ := scrypt.Key([]byte(password), p.salt[:], cost, 8, 1, len(p.key)) // fails only for other parameters
	p.key = key(out)
	return p
}

// file returns the key file with which the password opens a repository.
func (p passwordKey) file(master key) []byte {
	data := p.seal(map[string]any{"encrypt": master[:32], "mac": map[string][]byte{"k": master[32:48], "r": master[48:]}})
	return encode(map[string]any{"username": "meshd", "kdf": "scrypt", "N": p.cost, "r": 8, "p": 1, "salt": p.salt[:], "data": data})
}

// hash returns the name that a file with this content has in a repository.
func hash(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// encode returns the JSON of a value of this package, which always has one.
func encode(value any) []byte {
	data, _ := json.Marshal(value)
	return data
}
