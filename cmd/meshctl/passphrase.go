package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/term"
)

// read returns the passphrase: from the file, the environment or a prompt, in this order. For a new one, the prompt asks twice.
func (o passphraseOptions) read(fresh bool) (string, error) {
	var passphrase string
	var err error
	switch fromEnv := os.Getenv(passphraseVariable); {
	case o.file == "-":
		var text []byte
		text, err = readAtMost(os.Stdin, "the passphrase", maxPassphrase)
		passphrase = string(text)
	case o.file != "":
		var text []byte
		text, err = readFile(o.file)
		passphrase = string(text)
	case fromEnv != "":
		passphrase = fromEnv
	default:
		const prompt, instead = "Passphrase of the backup: ", "--passphrase-file or $" + passphraseVariable
		if fresh {
			passphrase, err = askTwice(prompt, instead)
		} else {
			passphrase, err = askSecret(prompt, instead)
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

// maxPassphrase limits the size of a passphrase in bytes.
const maxPassphrase = 4 << 10

// askTwice asks for a new secret, which has to be typed twice.
func askTwice(prompt, instead string) (string, error) {
	secret, err := askSecret(prompt, instead)
	if err != nil || secret == "" {
		return "", err
	}
	again, err := askSecret("Again: ", instead)
	if err == nil && again != secret {
		err = errors.New("the two are different")
	}
	return secret, err
}

// askSecret reads a line from the terminal without showing it. Standard input may be a backup. The error names what to use instead if there
// is no terminal.
func askSecret(prompt, instead string) (string, error) {
	tty, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return "", fmt.Errorf("there is no terminal to ask for it: use %s", instead)
	}
	defer tty.Close()
	fmt.Fprint(tty, prompt)
	text, err := term.ReadPassword(int(tty.Fd()))
	fmt.Fprintln(tty)
	return string(text), err
}
