// Command issuer serves the OpenID Connect issuer of ssotest for the guides.
package main

import (
	"flag"
	"log"
	"net/http"

	"github.com/meshd/meshd/meshd/access/sso/ssotest"
)

func main() {
	i := ssotest.New("")
	flag.StringVar(&i.URL, "url", "http://127.0.0.1:5556", "the issuer's URL")
	flag.StringVar(&i.Secret, "secret", "", "the secret of clients")
	listen := flag.String("listen", "127.0.0.1:5556", "the address to listen on")
	cert, key := flag.String("cert", "", "a certificate for TLS"), flag.String("key", "", "its key")
	flag.Parse()
	if *cert != "" {
		log.Fatal(http.ListenAndServeTLS(*listen, *cert, *key, i))
	}
	log.Fatal(http.ListenAndServe(*listen, i))
}
