package terminal

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"

	"github.com/docker/cli/cli/command"
	"golang.org/x/term"

	"github.com/meshd/meshd/cmd/meshctl/input"
)

// NewPassword reads a password from a file, or asks for it twice.
func NewPassword(name, file string) (string, error) {
	var text []byte
	var err error
	switch file {
	case "":
		return AskTwice("Password of "+name+": ", "--password-file")
	case "-":
		text, err = input.ReadAtMost(os.Stdin, "the password", input.MaxPassphrase)
	default:
		text, err = input.ReadFile(file)
	}
	return strings.TrimRight(string(text), "\r\n"), err
}

// AskTwice asks for a new secret, which has to be typed twice.
func AskTwice(prompt, instead string) (string, error) {
	secret, err := AskSecret(prompt, instead)
	if err != nil || secret == "" {
		return "", err
	}
	again, err := AskSecret("Again: ", instead)
	if err == nil && again != secret {
		err = errors.New("the two are different")
	}
	return secret, err
}

// AskSecret reads a line from the terminal without showing it. Standard input may be a backup. The error names what to use instead if there
// is no terminal.
func AskSecret(prompt, instead string) (string, error) {
	keyboard, screen := "/dev/tty", "/dev/tty"
	if runtime.GOOS == "windows" {
		keyboard, screen = "CONIN$", "CONOUT$"
	}
	tty, err := os.OpenFile(keyboard, os.O_RDWR, 0)
	if err != nil {
		return "", fmt.Errorf("there is no terminal to ask for it: use %s", instead)
	}
	defer tty.Close()
	out, err := os.OpenFile(screen, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer out.Close()
	fmt.Fprint(out, prompt)
	text, err := term.ReadPassword(int(tty.Fd()))
	fmt.Fprintln(out)
	return string(text), err
}

// Confirm asks whether to continue, and returns an error unless the user agrees.
func Confirm(dockerCLI command.Cli) error {
	if !dockerCLI.In().IsTerminal() {
		return errors.New("nobody to ask for a confirmation here: add --yes to go on")
	}
	answer, err := ask(dockerCLI, "Continue? [y/N] ")
	if err != nil || isYes(answer) {
		return err
	}
	return errors.New("nothing was changed")
}

// Offer asks a question whose default is yes. The end of the input means no.
func Offer(dockerCLI command.Cli, question string) (bool, error) {
	answer, err := ask(dockerCLI, question+" [Y/n] ")
	return isYes(answer) || answer != "" && strings.TrimSpace(answer) == "", err
}

func ask(dockerCLI command.Cli, prompt string) (string, error) {
	fmt.Fprint(dockerCLI.Out(), prompt)
	answer, err := bufio.NewReader(dockerCLI.In()).ReadString('\n')
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return answer, err
}

func isYes(answer string) bool {
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes"
}
