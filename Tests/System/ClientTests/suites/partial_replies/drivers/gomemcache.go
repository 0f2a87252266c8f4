// Drives gomemcache: `gomemcache VERSION`. ../driver.py describes the protocol.
package main

import (
	"bufio"
	"fmt"
	"os"
	"strings"

	"github.com/bradfitz/gomemcache/memcache"
)

func run(client *memcache.Client, verb, key string) (string, error) {
	item := &memcache.Item{Key: key, Value: []byte("new")}
	switch verb {
	case "set":
		return "yes", client.Set(item)
	case "add":
		return "yes", client.Add(item)
	case "delete":
		return "yes", client.Delete(key)
	case "incr":
		count, err := client.Increment(key, 1)
		return fmt.Sprint("value ", count), err
	}
	item, err := client.Get(key)
	if err != nil {
		return "", err
	}
	return "value " + string(item.Value), nil
}

func main() {
	fmt.Println(os.Args[1])
	clients := map[string]*memcache.Client{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		if clients[words[0]] == nil {
			clients[words[0]] = memcache.New(words[0])
		}
		result, err := run(clients[words[0]], words[1], words[2])
		if err == memcache.ErrCacheMiss || err == memcache.ErrNotStored {
			result = "no"
		} else if err != nil {
			result = fmt.Sprintf("failed %q", err)
		}
		fmt.Println(result)
	}
}
