package backups

import (
	"errors"
	"os"
	"strings"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

// passphraseOptions contains the flag for the passphrase of a backup.
type passphraseOptions struct{ File string }

// passphraseVariable is the environment variable with the passphrase of backups.
const passphraseVariable = "MESHD_BACKUP_PASSPHRASE"

// read returns the passphrase: from the file, the environment or a prompt, in this order. For a new one, the prompt asks twice.
func (o passphraseOptions) read(fresh bool) (string, error) {
	var passphrase string
	var err error
	switch fromEnv := os.Getenv(passphraseVariable); {
	case o.File == "-":
		var text []byte
		text, err = input.ReadAtMost(os.Stdin, "the passphrase", input.MaxPassphrase)
		passphrase = string(text)
	case o.File != "":
		var text []byte
		text, err = input.ReadFile(o.File)
		passphrase = string(text)
	case fromEnv != "":
		passphrase = fromEnv
	default:
		const prompt, instead = "Passphrase of the backup: ", "--passphrase-file or $" + passphraseVariable
		if fresh {
			passphrase, err = terminal.AskTwice(prompt, instead)
		} else {
			passphrase, err = terminal.AskSecret(prompt, instead)
		}
	}
	if err != nil {
		return "", err
	}
	if passphrase = strings.TrimRight(passphrase, "\r\n"); passphrase == "" {
		return "", errors.New("the passphrase is empty")
	}
	return passphrase, nil
}
