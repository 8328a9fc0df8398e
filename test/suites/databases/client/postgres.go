package main

import (
	"bytes"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"
)

// postgres is a client of the primary. It keeps its connection until a write fails, as a connection pool does.
type postgres struct{ conn net.Conn }

// write inserts a key into the table writes.
func (p *postgres) write(key string) (err error) {
	defer func() {
		if err != nil && p.conn != nil {
			p.conn.Close()
			p.conn = nil
		}
	}()
	if p.conn == nil {
		if err := p.connect(); err != nil {
			return err
		}
	}
	_, err = p.exchange("Q", "INSERT INTO writes VALUES ('"+key+"')\x00", 'Z')
	return err
}

// connect logs in with SCRAM-SHA-256 (RFC 5802). It does not authenticate the server.
func (p *postgres) connect() error {
	password, err := os.ReadFile("/run/secrets/postgres-password")
	if err != nil {
		return err
	}
	if p.conn, err = net.DialTimeout("tcp", "primary:5432", timeout); err != nil {
		return err
	}
	if _, err := p.exchange("", "\x00\x03\x00\x00user\x00postgres\x00\x00", 'R'); err != nil {
		return err
	}
	first := "n=,r=" + rand.Text()
	answer, err := p.exchange("p", "SCRAM-SHA-256\x00"+bigEndian(len(first)+3)+"n,,"+first, 'R')
	if err != nil {
		return err
	}
	final, err := scramFinal(string(password), first, string(answer[4:]))
	if err != nil {
		return err
	}
	_, err = p.exchange("p", final, 'Z')
	return err
}

// scramFinal returns the client's answer to the server's challenge.
func scramFinal(password, first, challenge string) (string, error) {
	var nonce string
	var salt []byte
	var rounds int
	if _, err := fmt.Sscanf(strings.ReplaceAll(challenge, ",", " "), "r=%s s=%s i=%d", &nonce, &salt, &rounds); err != nil {
		return "", err
	}
	salt, err := base64.StdEncoding.AppendDecode(nil, salt)
	if err != nil {
		return "", err
	}
	salted, err := pbkdf2.Key(sha256.New, password, salt, rounds, sha256.Size)
	if err != nil {
		return "", err
	}
	final := "c=biws,r=" + nonce
	proof := sign(salted, "Client Key")
	stored := sha256.Sum256(proof)
	subtle.XORBytes(proof, proof, sign(stored[:], first+","+challenge+","+final))
	return final + ",p=" + base64.StdEncoding.EncodeToString(proof), nil
}

func sign(key []byte, text string) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

// exchange sends a message, and returns the body of the first answer of the wanted kind.
func (p *postgres) exchange(kind, body string, want byte) ([]byte, error) {
	p.conn.SetDeadline(time.Now().Add(timeout))
	if _, err := io.WriteString(p.conn, kind+bigEndian(len(body)+4)+body); err != nil {
		return nil, err
	}
	for {
		var header struct {
			Kind   byte
			Length uint32
		}
		if err := binary.Read(p.conn, binary.BigEndian, &header); err != nil {
			return nil, err
		}
		var answer bytes.Buffer
		if _, err := io.CopyN(&answer, p.conn, int64(header.Length)-4); err != nil {
			return nil, err
		}
		switch header.Kind {
		case want:
			return answer.Bytes(), nil
		case 'E':
			return nil, fmt.Errorf("server answered %q", &answer)
		}
	}
}

func bigEndian(n int) string { return string(binary.BigEndian.AppendUint32(nil, uint32(n))) }
