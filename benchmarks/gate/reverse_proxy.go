// Go's standard reverse proxy, as a baseline: reverse_proxy LISTEN TARGET.
package main

import (
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
)

func main() {
	target, err := url.Parse(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.FlushInterval = -1 // flush each token immediately
	log.Fatal(http.ListenAndServe(os.Args[1], proxy))
}
