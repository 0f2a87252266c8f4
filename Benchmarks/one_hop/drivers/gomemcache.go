// Drives gomemcache: `gomemcache SERVER...`. clients.py describes the protocol.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/bradfitz/gomemcache/memcache"
)

const secondsToLive = 3600

func main() {
	client := memcache.New(os.Args[1:]...)
	// The default of 0.1 s is too short on a busy machine.
	client.Timeout = 5 * time.Second
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		misses := 0
		for _, key := range strings.Fields(lines.Text()) {
			_, err := client.Get(key)
			if err == memcache.ErrCacheMiss {
				misses++
				err = client.Set(&memcache.Item{Key: key, Value: []byte("value"), Expiration: secondsToLive})
			}
			if err != nil && err != memcache.ErrNotStored {
				log.Fatal(err)
			}
		}
		fmt.Println(misses)
	}
}
