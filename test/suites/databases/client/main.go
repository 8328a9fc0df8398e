// Client writes new keys to the given databases until it is stopped. It appends each acknowledged key to the file with the name of the database in
// the given directory.
//
//	client DIRECTORY [postgres] [redis] [etcd]
package main

import (
	"crypto/rand"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"time"
)

const (
	interval = 500 * time.Millisecond // between two writes to one database
	timeout  = 2 * time.Second        // of each exchange with a server
)

func main() {
	failed := make(chan error)
	writers := map[string]func(key string) error{"postgres": new(postgres).write, "redis": writeRedis, "etcd": writeEtcd}
	for _, name := range os.Args[2:] {
		ledger, err := os.OpenFile(filepath.Join(os.Args[1], name), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
		if err != nil {
			log.Fatal(err)
		}
		go func() { failed <- keepWriting(name, writers[name], ledger) }()
	}
	log.Fatal(<-failed)
}

// keepWriting returns only if it cannot append to the ledger. Keys start with the time, so that a lost key shows when it was written.
func keepWriting(name string, write func(key string) error, ledger io.Writer) error {
	for {
		time.Sleep(interval)
		key := time.Now().UTC().Format("15:04:05.000-") + rand.Text()[:8]
		if err := write(key); err != nil {
			log.Printf("%s: %v", name, err)
		} else if _, err := fmt.Fprintln(ledger, key); err != nil {
			return err
		}
	}
}
