package cluster

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"
	"filippo.io/age/agessh"
	"golang.org/x/crypto/ssh"
)

// Recipient is a key for which backups are encrypted.
type Recipient = age.Recipient

// Identity decrypts backups.
type Identity = age.Identity

// ParseRecipients parses one public key per line: an age key (age1...), or an SSH key (ssh-ed25519, ssh-rsa) as in
// ~/.ssh/id_ed25519.pub. It ignores empty lines and comments.
func ParseRecipients(text string) ([]Recipient, error) {
	var out []Recipient
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		var r Recipient
		var err error
		if strings.HasPrefix(line, "ssh-") {
			r, err = agessh.ParseRecipient(line) //nolint:staticcheck // users choose the kind of their key
		} else {
			var parsed []Recipient
			parsed, err = age.ParseRecipients(strings.NewReader(line)) //nolint:staticcheck // likewise
			if err == nil {
				r = parsed[0]
			}
		}
		if err != nil { // the library's error may contain the line, which could be a private key
			return nil, errors.New("not a public key of age (age1...) or SSH (ssh-ed25519, ssh-rsa)")
		}
		out = append(out, r)
	}
	if len(out) == 0 {
		return nil, errors.New("no public key found")
	}
	return out, nil
}

// ForPassphrase returns the recipient for a passphrase. It cannot be combined with others.
func ForPassphrase(passphrase string) (Recipient, error) { return age.NewScryptRecipient(passphrase) }

// ParseIdentities parses age private keys, or a single SSH private key. For an encrypted SSH key, passphrase is called on first
// use.
func ParseIdentities(text string, passphrase func() ([]byte, error)) ([]Identity, error) {
	if !strings.Contains(text, "PRIVATE KEY-----") {
		out, err := age.ParseIdentities(strings.NewReader(text))
		if err != nil {
			return nil, errors.New("not a private key of age (AGE-SECRET-KEY-...) or SSH")
		}
		return out, nil
	}
	id, err := agessh.ParseIdentity([]byte(text))
	var locked *ssh.PassphraseMissingError
	if errors.As(err, &locked) && locked.PublicKey != nil {
		id, err = agessh.NewEncryptedSSHIdentity(locked.PublicKey, []byte(text), passphrase)
	}
	if err != nil {
		return nil, fmt.Errorf("SSH key: %w", err)
	}
	return []Identity{id}, nil
}

// WithPassphrase returns the identity for a passphrase.
func WithPassphrase(passphrase string) (Identity, error) {
	id, err := age.NewScryptIdentity(passphrase)
	if err == nil {
		id.SetMaxWorkFactor(maxWorkFactor)
	}
	return id, err
}

// maxWorkFactor limits the scrypt cost that a file may demand to 1 GiB of memory. Backups use a quarter of that, as does the age
// command.
const maxWorkFactor = 20

// Encrypt returns a writer that encrypts for the recipients. Closing it completes the backup, and does not close w.
func Encrypt(w io.Writer, to ...Recipient) (io.WriteCloser, error) { return age.Encrypt(w, to...) }

// Markers and the size limit of an age header.
const (
	encrypted     = "age-encryption.org/"
	forPassphrase = "-> scrypt "
	maxHeader     = 64 << 10
)

// Encryption is the way in which a backup is encrypted.
type Encryption int

// The values of Encryption.
const (
	NotEncrypted Encryption = iota
	ForKey
	WithPassword
)

// Peek returns how the backup in r is encrypted, and a reader of the whole backup.
func Peek(r io.Reader) (Encryption, *bufio.Reader, error) {
	in := bufio.NewReaderSize(r, maxHeader)
	start, err := in.Peek(len(encrypted) + len("v1\n") + len(forPassphrase))
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, in, err
	}
	switch text := string(start); {
	case strings.HasPrefix(text, magic):
		return NotEncrypted, in, nil
	case !strings.HasPrefix(text, encrypted):
		return 0, in, ErrForeign
	case strings.Contains(text, "\n"+forPassphrase):
		return WithPassword, in, nil
	}
	return ForKey, in, nil
}

// Decrypt returns the content of an encrypted backup.
func Decrypt(r io.Reader, with ...Identity) (io.Reader, error) {
	out, err := age.Decrypt(r, with...)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return nil, errors.New("the passphrase or key does not open this backup")
	}
	if err != nil {
		return nil, damaged(err)
	}
	return damagedReader{out}, nil
}

// damagedReader wraps decryption errors in ErrDamaged.
type damagedReader struct{ io.Reader }

func (d damagedReader) Read(p []byte) (int, error) {
	n, err := d.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = damaged(err)
	}
	return n, err
}
